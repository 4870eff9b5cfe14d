//! States what the inputs of the advice do not show: as warnings with a next step, and as the reasons for which a saving
//! is only an upper bound.

use crate::advice::Advice;
use crate::provider::Provider;
use crate::text::{days, money, size};

/// A cost that the figures omit gets a warning if it may exceed this part of the bill.
const SURCHARGE_WARNING_PART: i128 = 20;

/// Fewer accesses than this part of the log may be left out without making a saving uncertain.
const LEFT_OUT_PART: u64 = 100;

/// The calculated cost may exceed the actual bill by this part without making a saving uncertain.
const BILL_EXCESS_PART: i128 = 4;

/// The shortest log that shows whether a monthly event recurs.
const SHORT_LOG_DAYS: u64 = 90;

impl Advice {
    /// Warnings about the reliability of the figures. Empty: there are none.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.log.warnings();
        warnings.extend(self.change.present.warnings());
        warnings.extend(self.change.warnings());

        if let Some(surcharge) = self.notable_surcharge() {
            warnings.push(format!(
                "HEAD and similar requests cost more in colder classes, and no saving includes that: \
                 if they go to objects that a rule moves, subtract up to {} a month",
                money(surcharge)
            ));
        }

        for class in &self.unpriced_classes {
            warnings.push(format!(
                "{} objects are in {}, which {} does not have; they are priced as in {}",
                class.objects, class.name, self.book, class.priced_as
            ));
        }
        if let Some(provider) = self.other_provider() {
            let is_of_inventory = self.log.inventory.provider.as_deref() == Some(provider);
            let input = if is_of_inventory { "inventory" } else { "log" };

            warnings.push(format!(
                "the {input} is from {provider}, and the prices and rules are those of {}: `vaultaire costs prices show` lists the books for --prices",
                self.provider
            ));
        }
        if self.logged.as_ref().is_some_and(|logged| logged.ends_in_burst) {
            warnings.push(
                "the log ends in a burst of reads: tiers without retrieval fees recover that cost \
                 through higher storage prices after the log ends, which is not counted, so they \
                 look better than they are"
                    .to_owned(),
            );
        }
        if let Some(bytes) = self.logged.as_ref().and_then(|logged| logged.unlisted_bytes) {
            warnings.push(format!(
                "the inventory lacks {} that the log writes and does not delete; they are priced as \
                 stored, which overstates costs and savings if they are gone: name the rules that expire \
                 them with --lifecycle, or use a log that has every deletion",
                size(bytes.cast_signed())
            ));
        }
        if let Some((bucket, kept_days)) = &self.unexplained_expiration {
            warnings.push(format!(
                "versions that the log replaces in {bucket:?} are missing from the inventory, although \
                 no known rule expires them: they are taken to be deleted after {}; name the bucket's \
                 rules with --lifecycle",
                days(*kept_days)
            ));
        }
        if self.noncurrent_versions.undated_bytes > 0 {
            warnings.push(format!(
                "noncurrent versions of {} have no date, and count as old: add LastModifiedDate to the inventory",
                size(self.noncurrent_versions.undated_bytes.into())
            ));
        }
        if self.lacks_present_rules {
            warnings.push(format!(
                "some objects are not in {}: if a lifecycle rule moves them, name it with \
                 --lifecycle, or its existing savings are counted again",
                self.hot
            ));
        }
        if self.has_azure_overwrites {
            warnings.push(
                "the log overwrites blobs, which keep their tier at Azure unless the upload names one: \
                 their prefixes get no new transitions; to move them safely, let their writers name the hot \
                 tier, and do not use the archive"
                    .to_owned(),
            );
        }
        warnings.extend(self.withheld_expiration());
        if let Some(reason) = &self.rejection {
            warnings
                .push(format!("a change of the transitions is not recommended, because {reason}"));
        }
        if self.may_have_autoclass() {
            warnings.push(format!(
                "some objects are not in {}, and --lifecycle does not show whether Autoclass moves \
                 them: fetch the file with `{}`",
                self.hot,
                Provider::Google.fetch_command("BUCKET")
            ));
        }
        warnings
    }

    /// Why the saving of any transition or move may be lower than calculated. Each text continues "because".
    pub(super) fn find_uncertainties(&self) -> Vec<String> {
        let log = &self.log;
        let logged = self.logged.as_ref();
        let mut rules = self.change.present.rules.iter();

        let checks = [
            (
                !log.inventory.unlogged_buckets.is_empty(),
                "the log has no request to a bucket of the inventory, which may not be logged",
            ),
            (
                self.may_lack_versions(),
                "a current rule is for noncurrent versions, and no inventory lists those",
            ),
            (
                self.has_shared_blocks(),
                "Azure bills versions and snapshots by their changed blocks, which no inventory shows",
            ),
            (
                logged.is_some_and(|logged| logged.has_rising_reads),
                "reads have risen sharply at the end of the log",
            ),
            (
                logged.is_some_and(|logged| logged.days() < SHORT_LOG_DAYS),
                "the log is too short to show reads and deletions that are monthly or rarer",
            ),
            (
                self.lacks_classes(),
                "no inventory shows whether objects are already in colder storage classes",
            ),
            (
                self.may_expire_locked_versions(),
                "no inventory shows whether locks prevent the expiration of noncurrent versions",
            ),
            (self.exceeds_actual_bill(), "the actual bill is much lower than the calculated cost"),
            (
                !self.unpriced_classes.is_empty(),
                "the price book lacks a storage class of the inventory",
            ),
            (
                self.other_provider().is_some(),
                "the inputs are from another provider than the prices",
            ),
            (
                rules.any(|rule| !rule.unpriced.is_empty()),
                "a current lifecycle rule cannot be priced",
            ),
            (
                self.has_azure_overwrites && self.has_cold_objects,
                "overwritten blobs may inherit a colder tier, and are priced as hot",
            ),
            (self.lacks_present_rules, "the current lifecycle rules are not known"),
            (
                self.change.autoclass_bucket().is_some(),
                "the fees and transitions of a bucket with Autoclass are not priced",
            ),
            (self.may_have_autoclass(), "a bucket may already have Autoclass"),
            (
                logged.is_some() && log.reads == 0,
                "the log has no read at all, as if reads were not logged",
            ),
            (log.empty_reads * 2 > log.reads, "most reads in the log have no size"),
            (log.has_many_unknown(), "many requests in the log are of unknown kinds"),
            (
                !log.inventory.late_buckets.is_empty(),
                "a bucket may be logged for only a part of the period",
            ),
            (log.sizeless * LEFT_OUT_PART > log.lines, "objects of unknown size are left out"),
            (log.keyless > 0, "the log does not name all deleted objects"),
            (
                logged.is_some_and(|logged| logged.unlisted_bytes.is_some()),
                "objects that are priced as stored are missing from the inventory",
            ),
            (
                self.notable_surcharge().is_some(),
                "HEAD and similar requests cost more in colder classes",
            ),
        ];
        checks.into_iter().filter(|(applies, _)| *applies).map(|(_, why)| why.to_owned()).collect()
    }

    /// Objects may have been uploaded to a colder class, which no rule or log shows.
    pub(super) fn lacks_classes(&self) -> bool {
        self.known_classes == 0 && self.rules_provider.is_some()
    }

    /// One `--keep-versions` applies to all buckets, so one longer retention withholds the advice from the others.
    fn withheld_expiration(&self) -> Option<String> {
        let change = &self.change;
        let days = self.noncurrent_versions.proposed_days;
        change.overridden_in_words(days).filter(|_| self.may_gain_expiration())?;

        let bucket =
            change.buckets.iter().find(|bucket| !change.present.has_noncurrent_rule(bucket))?;
        Some(format!(
            "no deletion of noncurrent versions is recommended, because it would shorten the retention of \
             another bucket: to see its saving in {bucket:?}, simulate that bucket alone, with --keep-versions"
        ))
    }

    pub fn may_lack_versions(&self) -> bool {
        let present = &self.change.present;
        !self.log.inventory.shows_versions
            && self.change.buckets.iter().any(|bucket| present.has_noncurrent_rule(bucket))
    }

    pub(super) fn has_shared_blocks(&self) -> bool {
        let has_earlier =
            self.noncurrent_versions.all.versions > 0 || self.log.inventory.snapshot_bytes > 0;
        has_earlier && self.rules_provider == Some(Provider::Azure)
    }

    fn may_expire_locked_versions(&self) -> bool {
        let mut buckets = self.change.buckets.iter();

        self.noncurrent_versions.all.versions > 0
            && !self.log.inventory.shows_locks
            && buckets.any(|bucket| self.change.new_versions_days(bucket).is_some())
    }

    fn exceeds_actual_bill(&self) -> bool {
        self.bill.as_ref().is_some_and(|bill| {
            (bill.computed_nanousd - bill.billed_nanousd) * BILL_EXCESS_PART > bill.billed_nanousd
        })
    }

    /// The monthly cost that transitions may add to HEAD and similar requests, unless it is negligible.
    fn notable_surcharge(&self) -> Option<i128> {
        let surcharge = self.logged.as_ref()?.metadata_surcharge_nanousd;
        let is_notable = surcharge * SURCHARGE_WARNING_PART > self.paid.month_nanousd;

        (is_notable && self.rules_provider.is_some()).then_some(surcharge)
    }

    /// The provider of the inventory or the log, if the prices are another's.
    pub fn other_provider(&self) -> Option<&str> {
        let mut names = self.log.inventory.provider.as_deref().into_iter().chain(self.log.provider);
        names.find(|name| *name != self.provider && self.rules_provider.is_some())
    }

    /// Whether objects are in colder classes although no rule moves them, and the rules file is silent on Autoclass.
    fn may_have_autoclass(&self) -> bool {
        let present = &self.change.present;
        let is_unexplained = |bucket: &String| {
            let mut rules = present.configuration(bucket);
            present.has_autoclass(bucket).is_none()
                && rules.all(|(_, rule)| rule.tiers().next().is_none())
        };

        self.rules_provider == Some(Provider::Google)
            && self.has_cold_objects
            && present.is_given
            && self.change.buckets.iter().any(is_unexplained)
    }
}

/// A sentence to follow a saving. None: there is no reason to doubt it.
pub fn uncertainty_in_words(reasons: &[String]) -> Option<String> {
    let because = reasons.join("; and because ");
    (!reasons.is_empty())
        .then(|| format!("The saving may be lower, or the cost may even rise, because {because}."))
}
