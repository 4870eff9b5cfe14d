//! Parses the current lifecycle rules of buckets, as each provider's command line prints them or as `simulate --rules`
//! wrote them.

mod amazon;
mod azure;
mod google;

#[cfg(test)]
mod tests;

use std::io::Read;
use std::path::Path;

use serde_json::Value;
use vaultaire_proto::prices::Book;

use crate::error::Error;
use crate::lifecycle::noncurrent::NoncurrentRule;
use crate::lifecycle::{Lifecycle, Rule, Transition};
use crate::logs::input::{FileOpener, Input};
use crate::provider::Provider;

/// A thousand long rules for each of many buckets fit.
const BYTES_MAX: u64 = 64 << 20;

/// A parsed rule file. The default value means that the user supplied no rules.
#[derive(Clone, Debug, Default)]
pub struct LifecycleFile {
    pub is_given: bool,
    /// It is the configuration of one bucket, and does not say of which.
    pub is_of_one: bool,
    /// The bucket that Google's description of one bucket names.
    pub described_bucket: Option<String>,
    pub rules: Vec<FileRule>,
    settings: Vec<BucketSettings>,
}

/// What a file says of a bucket besides its rules.
#[derive(Clone, Debug)]
struct BucketSettings {
    /// None: the file has only one configuration.
    bucket: Option<String>,
    /// Whether small objects move to archives.
    archives_small: bool,
    /// None: the file does not say.
    has_autoclass: Option<bool>,
}

/// A rule of a file, with the parts of it that can be priced.
#[derive(Clone, Debug, Default)]
pub struct FileRule {
    pub name: String,
    /// The bucket in whose configuration it stands, if the file has several.
    pub configuration: Option<String>,
    /// The rule as it is written into a new file.
    pub written: Value,
    /// What it does, for each of its prefixes. At Azure these have the start of `container/`: a name without the
    /// slash matches every container that begins with it.
    pub parts: Vec<(Option<String>, Rule)>,
    pub noncurrent_parts: Vec<(Option<String>, NoncurrentRule)>,
    /// Its effects that no cost figure includes.
    pub unpriced: Vec<String>,
    /// After how many days it deletes all noncurrent versions, and aborts all incomplete uploads.
    pub versions_days: Option<u32>,
    pub uploads_days: Option<u32>,
    /// After how many days it deletes noncurrent versions that it selects by something that logs do not show, such as
    /// tags. `u32::MAX`: no age is certain to be enough.
    pub selected_versions_days: Option<u32>,
    /// After how many days it aborts any incomplete uploads, even if only those of a prefix.
    pub some_uploads_days: Option<u32>,
    /// Whether it has an action only for noncurrent versions, which suggests that its bucket is versioned.
    pub is_for_noncurrent: bool,
    /// The tiers whose objects a condition on the storage class exempts from the rule.
    pub exempt_tiers: Vec<usize>,
    /// Whether the storage class of an object decides if the rule deletes it.
    pub deletes_by_class: bool,
    /// Whether it deletes the objects that have some tags.
    pub deletes_by_tag: bool,
}

/// A current rule that keeps noncurrent versions for longer than a new one.
#[derive(Clone, Copy, Debug)]
pub struct LongerRetention<'a> {
    pub name: &'a str,
    /// Whether it keeps only some, by a filter or by their number.
    pub is_selective: bool,
}

impl LifecycleFile {
    pub fn read(path: &Path, book: &Book) -> Result<Self, Error> {
        let Input { origin, reader, .. } = FileOpener::new(|_| {}).open(path)?;
        let mut text = String::new();
        reader.take(BYTES_MAX).read_to_string(&mut text).map_err(|source| origin.failed(source))?;
        Self::parse(&text, book)
    }

    pub fn parse(text: &str, book: &Book) -> Result<Self, Error> {
        // Other stores, such as MinIO, have Amazon's rules, and those expire objects there too.
        let provider = Provider::of(book).unwrap_or(Provider::Amazon);
        let refused =
            |why: String| Error::Lifecycle { why, command: provider.fetch_command("BUCKET") };
        let mut read = Self { is_given: true, ..Self::default() };
        // The command of a bucket without rules fails, and leaves an empty file.
        if matches!(text.trim(), "" | "null" | "{}") {
            return Ok(read);
        }
        let file: Value = serde_json::from_str(text).map_err(|error| refused(error.to_string()))?;
        let configurations = match (rules_of(provider, &file), file.as_object()) {
            (None, Some(by_name)) => by_name.iter().map(|(name, one)| (Some(name), one)).collect(),
            _ => vec![(None, &file)],
        };
        for (name, configuration) in configurations {
            let why = format!(
                "it has no list of rules as {} writes it, whose prices are used; --prices selects another provider",
                book.provider
            );
            for value in rules_of(provider, configuration).ok_or_else(|| refused(why))? {
                let rule = FileRule::parse(provider, value, book);
                let rule = rule.map_err(|error| refused(error.to_string()))?;
                read.rules.push(FileRule { configuration: name.cloned(), ..rule });
            }
            read.is_of_one = name.is_none() && provider != Provider::Azure;
            read.described_bucket =
                configuration["name"].as_str().filter(|_| read.is_of_one).map(str::to_owned);
            read.settings.push(BucketSettings {
                bucket: name.cloned(),
                archives_small: amazon::archives_small(configuration),
                has_autoclass: google::has_autoclass(configuration),
            });
        }
        Ok(read)
    }

    /// The rules in the configuration of a bucket, with their indexes in the file.
    pub fn configuration(&self, bucket: &str) -> impl Iterator<Item = (usize, &FileRule)> {
        self.rules.iter().enumerate().filter(move |(_, rule)| is_meant(&rule.configuration, bucket))
    }

    pub fn of_bucket(&self, bucket: &str) -> Lifecycle {
        let rules = self.configuration(bucket).flat_map(|(origin, rule)| {
            let parts = rule.parts.iter().filter(|(start, _)| is_matched(start, bucket));
            parts.map(move |(_, part)| Rule { origin, ..part.clone() })
        });
        let noncurrent = self.configuration(bucket).flat_map(|(_, rule)| &rule.noncurrent_parts);
        let noncurrent = noncurrent.filter(|(start, _)| is_matched(start, bucket));

        Lifecycle {
            rules: rules.collect(),
            noncurrent: noncurrent.map(|(_, part)| part.clone()).collect(),
            archives_small: self.archives_small(bucket),
            selected_versions_days: self
                .configuration(bucket)
                .filter_map(|(_, rule)| rule.selected_versions_days)
                .min(),
        }
    }

    fn settings(&self, bucket: &str) -> Option<&BucketSettings> {
        self.settings.iter().find(|settings| is_meant(&settings.bucket, bucket))
    }

    /// Whether the file has a configuration for a bucket, even one without rules.
    pub fn describes(&self, bucket: &str) -> bool {
        self.settings(bucket).is_some()
    }

    pub fn archives_small(&self, bucket: &str) -> bool {
        self.settings(bucket).is_some_and(|settings| settings.archives_small)
    }

    /// None: the file does not say.
    pub fn has_autoclass(&self, bucket: &str) -> Option<bool> {
        self.settings(bucket)?.has_autoclass
    }

    /// One configuration, from its rules as the provider's command takes them.
    pub fn of_rules(provider: Provider, rules: &[Value], book: &Book) -> Result<Self, Error> {
        let rules = rules.iter().map(|value| FileRule::parse(provider, value, book));
        let rules = rules.collect::<Result<_, _>>().map_err(|error| Error::Lifecycle {
            why: error.to_string(),
            command: provider.fetch_command("BUCKET"),
        })?;

        Ok(Self { is_given: true, rules, ..Self::default() })
    }

    pub fn has_noncurrent_rule(&self, bucket: &str) -> bool {
        self.configuration(bucket).any(|(_, rule)| rule.is_for_noncurrent)
    }

    /// After how many days a bucket's noncurrent versions are deleted.
    pub fn versions_days(&self, bucket: &str) -> Option<u32> {
        self.configuration(bucket).filter_map(|(_, rule)| rule.versions_days).min()
    }

    /// The rules of a bucket that keep noncurrent versions which an expiration of all after `days` would delete. Of
    /// overlapping expirations, the earliest applies.
    pub fn longer_retentions(
        &self,
        bucket: &str,
        days: u32,
    ) -> impl Iterator<Item = LongerRetention<'_>> {
        self.configuration(bucket).filter_map(move |(_, rule)| {
            let parts = rule.noncurrent_parts.iter().filter(|(start, _)| is_matched(start, bucket));
            let longer = parts.filter(|(_, part)| {
                part.rule.expires_days.is_some_and(|own| own > days || part.newer_versions > 0)
            });
            let is_selective = longer.map(|(containers, part)| {
                containers.is_some() || part.newer_versions > 0 || part.rule.has_filter()
            });

            let by_others = rule.selected_versions_days.filter(|own| *own > days).map(|_| true);
            let is_selective = is_selective.chain(by_others).max()?;
            Some(LongerRetention { name: &rule.name, is_selective })
        })
    }

    /// Whether an expiration of all noncurrent versions after `days` may be added to a bucket's rules. A rule for
    /// selected versions protects those, and no provider can exempt them from another rule.
    pub fn takes_expiration(&self, bucket: &str, days: u32) -> bool {
        let is_needed = self.versions_days(bucket).is_none_or(|present| present > days);
        is_needed && !self.longer_retentions(bucket, days).any(|rule| rule.is_selective)
    }

    /// Whether a transition could make a rule delete objects that it keeps today, or keep objects that it deletes.
    fn deletes_by_class(&self, bucket: &str) -> bool {
        self.configuration(bucket).any(|(_, rule)| rule.deletes_by_class)
    }

    /// Whether a rule of a bucket acts only on objects that another rule has moved from the `hot` tier.
    pub fn depends_on_transitions(&self, bucket: &str, hot: usize) -> bool {
        self.configuration(bucket)
            .any(|(_, rule)| rule.deletes_by_class || rule.exempt_tiers.contains(&hot))
    }

    /// Whether transitions may be added to a bucket without changing which objects its rules delete or move. `is_kept`
    /// says by its index whether a rule stays. Google refuses any transition in a bucket with Autoclass.
    pub fn takes_transitions(
        &self,
        bucket: &str,
        transitions: &[Transition],
        is_kept: impl Fn(usize) -> bool,
    ) -> bool {
        let kept = self.configuration(bucket).filter(|(index, _)| is_kept(*index));
        let mut exempt_tiers = kept.flat_map(|(_, rule)| &rule.exempt_tiers);

        !self.deletes_by_class(bucket)
            && self.has_autoclass(bucket) != Some(true)
            && !exempt_tiers.any(|tier| transitions.iter().any(|new| new.tier == *tier))
    }

    /// After how many days a bucket's incomplete uploads are aborted.
    pub fn uploads_days(&self, bucket: &str) -> Option<u32> {
        self.configuration(bucket).filter_map(|(_, rule)| rule.uploads_days).min()
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let empty = (self.is_given && self.settings.is_empty()).then(|| {
            "--lifecycle has no rules: if fetching them failed for another reason than that there are none, new rules would replace unknown ones".to_owned()
        });
        let by_class = self.rules.iter().filter(|rule| rule.deletes_by_class).map(|rule| {
            format!(
                "no change of transitions is recommended in the bucket with the rule {:?}, because \
                 that would change which objects the rule deletes: to get advice, rewrite it \
                 without matchesStorageClass, and check that it still matches only the same objects",
                rule.name
            )
        });

        empty.into_iter().chain(by_class).chain(self.rules.iter().flat_map(|rule| {
            let told = |what| {
                format!(
                    "of the present rules, {} {what}: this is not included in the figures",
                    rule.name
                )
            };
            rule.unpriced.iter().map(told)
        }))
    }
}

impl FileRule {
    fn parse(provider: Provider, value: &Value, book: &Book) -> Result<Self, serde_json::Error> {
        match provider {
            Provider::Amazon => amazon::rule(value, book),
            Provider::Azure => azure::rule(value, book),
            Provider::Google => google::rule(value, book),
        }
    }

    /// The rule without its transitions of current objects, except those to `kept_classes`. None: no action remains.
    pub fn without_transitions(
        &self,
        provider: Provider,
        kept_classes: &[String],
    ) -> Option<Value> {
        let is_kept =
            |class: &str| kept_classes.iter().any(|kept| kept.eq_ignore_ascii_case(class));

        match provider {
            Provider::Amazon => amazon::without_transitions(self.written.clone(), is_kept),
            Provider::Azure => azure::without_transitions(self.written.clone(), is_kept),
            Provider::Google => google::without_transitions(self.written.clone(), is_kept),
        }
    }

    /// Whether the rule applies to no other buckets than those that `is_known` accepts. An Azure rule is for a whole
    /// account.
    pub fn is_only_for(&self, provider: Provider, is_known: impl Fn(&str) -> bool) -> bool {
        self.parts.iter().all(|(start, _)| match start {
            Some(start) => start.strip_suffix('/').is_some_and(&is_known),
            None => provider != Provider::Azure,
        })
    }

    /// The tiers to which the rule moves current objects.
    pub fn tiers(&self) -> impl Iterator<Item = usize> {
        let transitions = self.parts.iter().flat_map(|(_, part)| &part.transitions);
        transitions.map(|transition| transition.tier)
    }

    /// A transition, unless the book lacks its class.
    fn transition(&mut self, book: &Book, days: u32, class: &str) -> Option<Transition> {
        let tier = book.tiers.iter().position(|tier| tier.name.eq_ignore_ascii_case(class));
        if tier.is_none() {
            self.unpriced
                .push(format!("moves objects to {class}, which {} does not have", book.name));
        }
        Some(Transition { days, tier: tier? })
    }
}

fn is_meant(name: &Option<String>, bucket: &str) -> bool {
    name.as_deref().is_none_or(|name| name == bucket)
}

fn is_matched(start: &Option<String>, container: &str) -> bool {
    start.as_deref().is_none_or(|start| format!("{container}/").starts_with(start))
}

/// The list of rules, wherever the provider's commands put it.
fn rules_of(provider: Provider, configuration: &Value) -> Option<&[Value]> {
    let places: &[&str] = match provider {
        Provider::Amazon => &["/Rules"],
        Provider::Azure => &["/rules", "/policy/rules", "/properties/policy/rules"],
        Provider::Google => &["/rule", "/lifecycle/rule", "/lifecycle_config/rule"],
    };
    let rules = places.iter().find_map(|place| configuration.pointer(place)?.as_array());

    // Google's description of a bucket without rules has no list.
    let is_description =
        provider == Provider::Google && google::has_autoclass(configuration).is_some();
    rules.map(Vec::as_slice).or(is_description.then_some(&[]))
}
