//! Generates the setup instructions for hosting options that need a Vaultaire cluster. No step deletes anything in the
//! existing buckets.

use serde_json::json;
use vaultaire_proto::money::NanoUsd;

use crate::hosting::Inputs;
use crate::hosting::assumptions::FILL_PERCENT;
use crate::hosting::option::CloudClass;
use crate::hosting::setup::config::{self, HOT};
use crate::hosting::setup::tiering::{self, TierTransition, TieringSettings};
use crate::hosting::setup::{Setup, prices};
use crate::lifecycle::commands::quoted;
use crate::provider::Provider;
use crate::text::size;

const CONFIG_FILE: &str = "vaultaire.toml";
const PRICES_FILE: &str = "prices.toml";

/// The cloud tier behind own disks.
const COLD: &str = "cold";

/// A watermark moves objects until the disks are five points below it, which is their planned fill.
const WATERMARK_PERCENT: u8 = FILL_PERCENT + 5;

const CLOUD_PREREQUISITES: &str = "Create a new, empty cloud bucket for the backends, and put its secret into the file cloud-secret.";

const UNKNOWN_SOURCE: &str = " For MinIO, its users, and other stores that may not list all objects, \
    add the options from \"Migrate a bucket or a server\" in the manual to both commands.";

impl Setup<'_> {
    pub(super) fn tiering(&mut self, prices: &str) {
        let Inputs { book, options, .. } = self.inputs;
        let hot = options.baseline.unwrap_or(book.hot);

        // The provider's automatic tier never costs more than its default class, apart from monitoring.
        let mut allowed = options.allowed(book);
        allowed.retain(|tier| *tier == hot || *tier != book.hot);
        let tiers: Vec<(String, usize)> = allowed
            .into_iter()
            .map(|tier| {
                (if tier == hot { HOT.to_owned() } else { tier_name(&book.tiers[tier].name) }, tier)
            })
            .collect();

        let backends = tiers.iter().map(|(name, tier)| {
            config::cloud_backend(name, &CloudClass { book: book.clone(), tier: *tier })
        });
        let place = format!("in the region of the buckets. {CLOUD_PREREQUISITES}");
        self.deploy_with_backups(&place, &[HOT], backends.collect());
        self.migrate(HOT, None);

        let classes =
            tiers.iter().map(|(name, tier)| quoted(&format!("{name}={}", book.tiers[*tier].name)));
        let classes: Vec<String> = classes.collect();
        let mut commands =
            vec![format!("vaultaire tier prices {} {}", quoted(prices), classes.join(" "))];

        if tiers.iter().any(|(_, tier)| book.tiers[*tier].restore.is_some()) {
            commands.extend(self.for_buckets(|bucket| {
                format!("vaultaire tier archive rules {} --allow", quoted(bucket))
            }));
        }

        let names: Vec<&str> = tiers.iter().map(|(name, _)| name.as_str()).collect();
        let risk = options.budget.map_or(String::new(), |budget| format!(" --risk {budget}usd"));
        commands.extend(self.for_buckets(|bucket| {
            format!(
                "vaultaire tier bucket {} --live --tiers {}{risk}",
                quoted(bucket),
                names.join(",")
            )
        }));
        self.step(
            "Enable automatic tiering. Objects move once the cluster has logged two weeks of requests.",
            commands,
        );
    }

    pub(super) fn cache(&mut self, node_bytes: u64) {
        let place = format!(
            "outside the provider's network, each with {} of disk for the cache.",
            size(node_bytes.into())
        );
        self.deploy(&place, &[HOT], &[config::DISK.to_owned(), config::cache(node_bytes)]);
        self.adopt_for_reading();

        self.step(
            "Point the readers outside the provider's network at the cluster, and give them access. \
             Writers keep using the source. With several servers, the load balancer must send each \
             object to one server; in HAProxy, set `balance uri` and `hash-type consistent`. \
             Objects that the source encrypts with KMS or a customer's key are not cached.",
            Vec::new(),
        );
    }

    pub(super) fn own_disks(&mut self, peak_bytes: u64) {
        let Inputs { book, assumptions, .. } = self.inputs;
        self.deploy_with_backups(&with_disks(peak_bytes), &[HOT], vec![config::DISK.to_owned()]);

        self.files.insert(PRICES_FILE.to_owned(), prices::of_disks(assumptions, book));
        self.migrate(HOT, Some(&self.settings(&[(HOT, prices::DISK)], None)));
    }

    /// `egress` is what the cloud charges for a gigabyte that the servers read.
    pub(super) fn own_disks_and_cloud(
        &mut self,
        peak_bytes: u64,
        after_days: u32,
        cloud: &CloudClass,
        egress: NanoUsd,
    ) {
        let place = format!("{} {CLOUD_PREREQUISITES}", with_disks(peak_bytes));
        let backends = vec![config::DISK.to_owned(), config::cloud_backend(COLD, cloud)];
        self.deploy_with_backups(&place, &[HOT, COLD], backends);

        let book = prices::of_disks_and_cloud(self.inputs.assumptions, cloud, egress);
        self.files.insert(PRICES_FILE.to_owned(), book);

        let transition = TierTransition {
            from: HOT.to_owned(),
            to: COLD.to_owned(),
            after_days,
            watermark_percent: WATERMARK_PERCENT.into(),
        };
        let prices = [(HOT, prices::DISK), (COLD, &cloud.class().name)];
        self.migrate(COLD, Some(&self.settings(&prices, Some(transition))));

        self.step(
            "After the next nightly plan, see what the tiers cost and save.",
            vec!["vaultaire costs savings".to_owned()],
        );
    }

    /// `prices` has each tier of the cluster with the name of its price.
    fn settings(
        &self,
        prices: &[(&str, &str)],
        transition: Option<TierTransition>,
    ) -> TieringSettings {
        let prices = prices.iter().map(|(tier, price)| ((*tier).to_owned(), (*price).to_owned()));

        TieringSettings {
            price_book: PRICES_FILE.to_owned(),
            prices: prices.collect(),
            copies: self.inputs.assumptions.stored_copies(),
            transition,
        }
    }

    fn deploy_with_backups(&mut self, place: &str, write_to: &[&str], mut sections: Vec<String>) {
        match config::backup(self.inputs.assumptions) {
            Some(backup) => {
                sections.push(backup);
                self.step(
                    "Create the backup passphrase. Put it beside the configuration file on every server, \
                     and keep a copy elsewhere.",
                    vec!["(umask 077; set -C; openssl rand -base64 24 > backup-passphrase)".to_owned()],
                );
            }
            None => self.step(
                "This configuration retains no deleted data, so a restore can only return to the latest \
                 state. See \"Backup and restore\" in the manual.",
                Vec::new(),
            ),
        }
        self.deploy(place, write_to, &sections);
    }

    /// `place` ends the sentence that says which servers are needed.
    fn deploy(&mut self, place: &str, write_to: &[&str], sections: &[String]) {
        let assumptions = self.inputs.assumptions;
        self.files.insert(CONFIG_FILE.to_owned(), config::node(assumptions, write_to, sections));

        let servers = match assumptions.servers {
            1 => "one server".to_owned(),
            servers => format!("{servers} servers"),
        };
        let instruction = format!(
            "Prepare {servers} {place} Complete {CONFIG_FILE}, and start the cluster with it as \
             \"Deploy a production cluster\" in the manual describes. Then create the owner of the buckets."
        );
        self.step(&instruction, vec!["vaultaire access-key create --name admin".to_owned()]);
    }

    fn adopt_for_reading(&mut self) {
        let (scheme, endpoint) = match Provider::of(self.inputs.book) {
            Some(Provider::Amazon) => ("s3", ""),
            Some(Provider::Azure) => ("az", ""),
            Some(Provider::Google) => ("gs", ""),
            None => ("s3", " --endpoint \"$SOURCE_ENDPOINT\""),
        };
        let commands = self.for_buckets(|bucket| {
            format!(
                "vaultaire adopt {} --mode read-only --owner admin --access-key \"$SOURCE_ACCESS_KEY\" \
                 --secret-key-file source-secret{endpoint}",
                quoted(&format!("{scheme}://{bucket}"))
            )
        });

        self.step(
            "Set the SOURCE variables, put the secret key of the source into the file source-secret, \
             and adopt the buckets.",
            commands,
        );
    }

    /// Brings all data into a tier of the cluster. Only clusters with own disks have `settings`.
    fn migrate(&mut self, tier: &str, settings: Option<&TieringSettings>) {
        let book = self.inputs.book;
        let (endpoint, about_source) = match Provider::of(book) {
            // An adopted Azure container is read-only, so it cannot be migrated while it is in use.
            Some(Provider::Azure) => return self.copy_from_azure(tier, settings),
            Some(Provider::Amazon) => ("https://s3.amazonaws.com", ""),
            Some(Provider::Google) => ("https://storage.googleapis.com", ""),
            None => ("\"$SOURCE_ENDPOINT\"", UNKNOWN_SOURCE),
        };

        self.expire_versions();

        let buckets = self.for_buckets(|bucket| format!(" --bucket {}", quoted(bucket))).concat();
        let mut command = format!(
            "vaultaire migrate {endpoint} --access-key \"$SOURCE_ACCESS_KEY\" --secret-key-file \
             source-secret{buckets} --owner admin --to {tier} --export-keys keys.json"
        );
        if let Some(settings) = settings {
            self.files.insert(tiering::FILE.to_owned(), format!("{:#}\n", json!(settings)));
            command += &format!(" --tiering {}", tiering::FILE);
        }

        self.step(
            &format!(
                "On a server, set the SOURCE variables, and put the secret key of the source into the \
                 file source-secret. This command serves the buckets from the source, and enables \
                 encryption. Add --dry-run to see its plan first.{about_source}"
            ),
            vec![command.clone()],
        );
        self.step(
            "Point all applications at the cluster, and follow the notes of that command. Then move \
             the data, which cannot be undone. Afterwards, move keys.json to a safe place away from the \
             servers. The source is billed until you delete its data.",
            vec![format!("{command} --cut-over")],
        );

        if Provider::of(book) == Some(Provider::Google) {
            self.step(
                "If the notes name lifecycle rules that are not migrated, add their expirations to the \
                 buckets' rules in the cluster. Otherwise the data grows, and costs more than estimated.",
                Vec::new(),
            );
        }
    }
}

fn with_disks(peak_bytes: u64) -> String {
    if peak_bytes == 0 {
        return "with disks for backups and new objects.".to_owned();
    }

    let raw_bytes = i128::from(peak_bytes) * 100 / i128::from(FILL_PERCENT);
    format!(
        "with at least {} of raw disk capacity in all. At their peak, all copies and what backups retain \
         take {}, or {FILL_PERCENT} % of that. Add room for growth and for the copies of a failed server.",
        size(raw_bytes),
        size(peak_bytes.into())
    )
}

/// The name of the tier for a storage class, such as `glacier-ir`.
fn tier_name(storage_class: &str) -> String {
    storage_class.to_ascii_lowercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "-")
}
