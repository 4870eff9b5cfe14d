//! Generates the setup instructions for hosting options that need no cluster: lifecycle rules, or another provider.

use std::collections::BTreeSet;
use std::slice;

use crate::advice::actions::AZURE_OVERWRITES;
use crate::hosting::option::{Feature, HostingOption};
use crate::hosting::setup::Setup;
use crate::hosting::{Inputs, features, providers};
use crate::lifecycle::change::Change;
use crate::lifecycle::commands::quoted;
use crate::lifecycle::{Transition, json};
use crate::provider::Provider;
use crate::text;

impl Setup<'_> {
    pub(super) fn enable_feature(&mut self, feature: Feature) {
        let advice = self.inputs.advice;
        let Some(provider) = advice.rules_provider else { return };

        match feature {
            Feature::Stay => {}
            Feature::LifecycleRules => self.set_rules(provider, advice.change.clone()),
            Feature::AgeRule => {
                self.move_all_objects(provider, &features::age_transitions(self.inputs))
            }
            Feature::IntelligentTiering(tier) => match provider {
                Provider::Amazon => {
                    self.move_all_objects(provider, &[Transition { days: 0, tier }])
                }
                Provider::Google => {
                    self.add_expiration(provider);
                    self.enable_autoclass();
                }
                Provider::Azure => {
                    self.add_expiration(provider);

                    let class = &self.inputs.book.tiers[tier].name;
                    let instruction = format!(
                        "Remove lifecycle actions that change the tier, and enable {class} for the storage account."
                    );
                    self.step(&instruction, Vec::new());
                }
            },
        }
    }

    /// The days of the expiration that `--keep-versions` adds to a versioned bucket.
    fn new_expiration_days(&self) -> Option<u32> {
        let Inputs { log, advice, .. } = self.inputs;
        let change = &advice.change;

        let days = change.buckets.iter().find_map(|bucket| change.new_versions_days(bucket));
        days.filter(|_| log.versions.has_versioned_bucket())
    }

    fn add_expiration(&mut self, provider: Provider) {
        if self.new_expiration_days().is_some() {
            let current = self.inputs.advice.change.clone();
            self.set_rules(
                provider,
                Change { rules: Vec::new(), dropped: BTreeSet::new(), ..current },
            );
        }
    }

    /// The estimate of a migration leaves out the versions that `--keep-versions` expires.
    pub(super) fn expire_versions(&mut self) {
        let Some(days) = self.new_expiration_days() else { return };

        if let Some(provider) = self.inputs.advice.rules_provider {
            self.add_expiration(provider);
        }
        let instruction = format!(
            "Wait until a lifecycle rule at the source has deleted the versions that have been \
             noncurrent for {}, which cannot be undone. Otherwise the move takes more space and money \
             than estimated.",
            text::days(days.into())
        );
        self.step(&instruction, Vec::new());
    }

    pub(super) fn change_provider(&mut self, destination: &HostingOption) {
        let instruction = format!(
            "Open an account for {}. In rclone, configure the current provider as the remote `source` \
             and the new one as `destination`. Use rclone's type `s3` where the provider offers it, because \
             some other types copy no user metadata.",
            destination.description
        );
        self.step(&instruction, vec!["rclone config".to_owned()]);

        let book = self.inputs.providers.iter().find(|book| book.name == destination.name);
        let mut instruction =
            "Create the buckets, and set your expiration rules on them. Without those \
                               rules, the data grows and costs more than estimated. The age of an \
                               object starts again when it is copied, which the exit fee includes."
                .to_owned();
        instruction.extend(self.new_expiration_days().map(|days| {
            format!(
                " The estimate also assumes a rule that deletes noncurrent versions after {}.",
                text::days(days.into())
            )
        }));
        instruction
            .extend(book.and_then(providers::retention_advice).map(|advice| format!(" {advice}")));
        self.step(&instruction, Vec::new());

        self.copy_with_rclone();
    }

    /// Copies from the remote `source` to the remote `destination`, and deletes nothing.
    pub(super) fn copy_with_rclone(&mut self) {
        let rclone = |verb: &str, bucket: &str| {
            let source = quoted(&format!("source:{bucket}"));
            let destination = quoted(&format!("destination:{bucket}"));
            format!("rclone {verb} {source} {destination}")
        };
        let copy = self.for_buckets(|bucket| rclone("copy --metadata", bucket));
        // Folder by folder, rclone misses the same keys in the comparison as in the copy.
        let check = self.for_buckets(|bucket| rclone("check --fast-list", bucket));

        let log = self.inputs.log;
        let is_s3 =
            !matches!(Provider::of(self.inputs.book), Some(Provider::Azure | Provider::Google));
        if is_s3 && log.cacheability.may_need_keys(&log.names) {
            self.step(
                "If objects are encrypted with KMS, set `server_side_encryption = aws:kms` on the remote \
                 `source`. Otherwise their copies fail with BadDigest. rclone then compares them only by size. \
                 Objects with a customer's key need that key in the remote.",
                Vec::new(),
            );
        }

        self.step(
            "Restore archived objects, and copy the data. rclone copies only current objects: no \
             noncurrent versions, retention periods, legal holds or tags, and no bucket settings. If you \
             need versioning, Object Lock, default encryption or policies, first create the buckets \
             with them, and keep the source until its locks have ended. The estimate assumes that \
             versioning and your expiration rules continue, so set them again at the destination.",
            copy.clone(),
        );
        self.step(
            "Stop all writers, copy what has changed, and compare. Objects that were deleted since \
             the first copy are reported as missing at the source. rclone cannot copy keys with `.` or \
             `..` as a path segment: copy them with another tool until the comparison finds none \
             missing at the destination. It neither copies nor compares empty keys that end in `/`.",
            [copy, check].concat(),
        );
        self.step(
            "Point all applications at the destination. The source is billed until you delete its data.",
            Vec::new(),
        );
    }

    fn set_rules(&mut self, provider: Provider, mut change: Change) {
        if !change.present.is_given {
            let fetch = self.inputs.advice.fetch_rules_command();
            self.step(
                "New lifecycle rules replace the current ones, which are not known. Save those, and \
                 repeat the simulation with `--lifecycle present.json` and a new --setup directory. If \
                 a bucket has no rules, this command fails and leaves an empty file, which is valid. \
                 After any other error, do not use the file.",
                fetch.into_iter().collect(),
            );
            return;
        }

        if self.inputs.advice.may_gain_expiration() {
            self.step(
                "The following rules replace all of a bucket's rules. If those have changed since you saved \
                 them, as after the recommended deletion of noncurrent versions, do not continue: save them \
                 again, and repeat the simulation with a new --setup directory.",
                Vec::new(),
            );
        }

        if provider == Provider::Azure && !change.rules.is_empty() {
            self.step(AZURE_OVERWRITES, Vec::new());
        }

        // Azure has one configuration for all containers.
        let buckets = std::mem::take(&mut change.buckets);
        let groups: Vec<&[String]> = match provider {
            Provider::Azure => vec![buckets.as_slice()],
            Provider::Amazon | Provider::Google => buckets.iter().map(slice::from_ref).collect(),
        };

        let mut commands = Vec::new();
        for (index, group) in groups.into_iter().enumerate() {
            change.buckets = group.to_vec();
            if let Some((bucket, rules)) = group.first().zip(json::configuration(provider, &change))
            {
                let name = format!("rules-{}.json", index + 1);
                commands.push(provider.put_command(bucket, &name));
                self.files.insert(name, rules);
            }
        }

        change.buckets = buckets;
        if !commands.is_empty() {
            self.step(&apply_instruction(&change), commands);
        }
    }

    fn move_all_objects(&mut self, provider: Provider, transitions: &[Transition]) {
        let buckets = &self.inputs.advice.change.buckets;
        self.set_rules(provider, features::for_all_objects(self.inputs, transitions, buckets));
    }

    fn enable_autoclass(&mut self) {
        let commands = self.for_buckets(|bucket| {
            format!(
                "gcloud storage buckets update {} --enable-autoclass \
                 --autoclass-terminal-storage-class=ARCHIVE",
                quoted(&format!("gs://{bucket}"))
            )
        });
        self.step(
            "Remove lifecycle rules that set a storage class, and enable Autoclass. The estimate \
             excludes Google's one-time enablement charge.",
            commands,
        );
    }
}

/// Names what the new rules take away from the current ones.
fn apply_instruction(change: &Change) -> String {
    let mut instruction =
        "Apply the lifecycle rules. They keep the current expirations.".to_owned();

    let overridden = change.versions_days.and_then(|days| change.overridden_in_words(days));
    if let Some(overridden) = overridden {
        instruction += &format!(" However, {overridden}, which cannot be undone.");
    }

    let dropped: Vec<String> = change.dropped_names().map(|name| format!("{name:?}")).collect();
    if !dropped.is_empty() {
        instruction += &format!(" They replace the transitions of {}.", dropped.join(", "));
    }
    if !change.kept_classes.is_empty() {
        instruction += &format!(" Transitions to {} stay.", change.kept_classes.join(" and "));
    }
    instruction
}
