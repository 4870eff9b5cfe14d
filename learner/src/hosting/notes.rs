//! The caveats of a hosting comparison: what the log cannot show, and what the amounts leave out.

use crate::hosting::Inputs;
use crate::hosting::load::Load;
use crate::hosting::option::{self, HostingOption};
use crate::hosting::outside::OutsideShares;
use crate::hosting::workload::Workload;
use crate::logs::versions::buckets::BucketVersions;
use crate::provider::Provider;
use crate::text::{days, share, size};

/// The result carries a note if the log covers less than this share of its days.
const PARTIAL_DAYS_SHARE: f64 = 0.95;

/// `days_needed` is given if the log is too short to show the saving of colder storage classes.
pub fn about_log(workload: &Workload<'_>, days_needed: Option<u64>) -> Vec<String> {
    let short = days_needed.map(|days_needed| {
        format!(
            "The log covers {}, and colder storage classes need {} to show their saving. A move \
             is therefore recommended only if it also beats the cheapest class without retrieval fees.",
            days(workload.days),
            days(days_needed)
        )
    });

    let notes = [short, long_pause(workload), partial_days(workload)];
    notes.into_iter().flatten().collect()
}

/// The assumptions of the forecast, which the owner knows better than a log does.
pub fn about_forecast(workload: &Workload<'_>, expected: &[Load<'_>]) -> String {
    let months = expected.len();
    let read_share = expected.iter().map(|load| load.read_share).sum::<f64>() / months as f64;
    let read_bytes = workload.spans.monthly(workload.all.read_bytes()) * read_share;

    format!(
        "The forecast assumes {} of uploads and {} of downloads in an average month, and deletions as in \
         the log and the rules. The stored data then goes from {} to {} in month {months}.",
        size(workload.forecast.uploads.bytes as i128),
        size(read_bytes as i128),
        size(workload.remaining.bytes.cast_signed()),
        size(expected[months - 1].stored_bytes as i128)
    )
}

/// Where the clients are assumed to be. None: as the owner has said.
fn about_clients(inputs: Inputs<'_>) -> Option<String> {
    let requests = &inputs.log.requests;
    let assumed = inputs.assumptions.outside_share();

    if assumed == 0.0 {
        let mut note = "All clients are assumed to be inside the provider's network.".to_owned();
        for (traffic, verb) in [(requests.downloads, "downloaded"), (requests.uploads, "uploaded")]
        {
            if traffic.public_bytes > 0 {
                let public = share(traffic.public_bytes.cast_signed(), traffic.bytes.cast_signed());
                note += &format!(" Clients with public addresses {verb} {public} of the bytes.");
            }
        }
        return Some(
            note + " If some are outside, set --outside-percent: egress often decides the result.",
        );
    }

    let outside = OutsideShares::of(inputs);
    (outside.downloads.min(outside.uploads) < assumed).then(|| {
        format!(
            "Private addresses and the provider's own services, such as CloudFront, are inside its \
             network, so only {:.0} % of the downloads and \
             {:.0} % of the uploads are taken to be outside.",
            outside.downloads * 100.0,
            outside.uploads * 100.0
        )
    })
}

pub fn about_options(inputs: Inputs<'_>, options: &[HostingOption]) -> Vec<String> {
    let Inputs { log, advice, assumptions, .. } = inputs;
    let mut notes = Vec::from_iter(about_clients(inputs));

    if advice.rules_provider == Some(Provider::Google) {
        notes.push(
            "The amounts at Google omit soft delete, which by default bills deleted and replaced objects \
             for seven more days. Check whether the bucket needs it."
                .to_owned(),
        );
    }

    if log.stats.inventory.rows == 0 {
        notes.push(
            "Objects that the log never mentions are missing from every amount. Add them with \
             --inventory."
                .to_owned(),
        );
    }

    if log.stats.inventory.has_older_manifests {
        notes.push(
            "Of the inventories in a directory, only the newest of each bucket was read. To count the \
             objects that expired during the log, pass the manifest from its start with another --inventory."
                .to_owned(),
        );
    }

    let locked = log.stats.inventory.locked.after(log.last_s);
    let locked_bytes: i128 = locked.map(|(_, _, bytes)| i128::from(bytes)).sum();
    if locked_bytes > 0 {
        notes.push(format!(
            "Object Lock keeps {} at the current provider after any move. Exit fees include that \
             storage in its current class, until the locks or the months of the ranking end.",
            size(locked_bytes)
        ));
    }

    if log.versions.has_versioned_bucket() {
        notes.push(
            "A move with rclone, as to another provider, copies neither noncurrent versions nor Object Lock.".to_owned(),
        );
        notes.push(match advice.change.versions_days {
            Some(kept_days) => format!(
                "Every option except {} expires noncurrent versions after {}, unless a current rule keeps selected ones for longer.",
                option::STAY,
                days(kept_days.into())
            ),
            None => {
                "Every option pays for the noncurrent versions, which count as unread. To compare \
                     the options without them, pass --keep-versions DAYS."
                    .to_owned()
            }
        });
    }

    let is_unlisted = |facts: &BucketVersions| facts.is_versioned && facts.inventories_s.is_empty();
    if log.versions.buckets.values().any(is_unlisted) {
        notes.push(
            "A bucket is versioned, but no inventory lists its noncurrent versions. Those from before \
             the log are missing from every amount. Add an inventory with all versions."
                .to_owned(),
        );
    }

    let has_tiering = options.iter().any(|option| option.name == option::TIERING);
    if !has_tiering && advice.rules_provider.is_some() {
        notes.push(format!("{} is compared only if --policies includes guarded.", option::TIERING));
    }

    if assumptions.outside_percent > 0 && log.cacheability.has_reads_by_part() {
        let bypassed = "The cache saves nothing on the objects that clients read by part number.";
        notes.push(bypassed.to_owned());
    }

    if assumptions.outside_percent > 0 && log.cacheability.may_need_keys(&log.names) {
        let bypassed =
            "The cache saves nothing on objects that are encrypted with KMS or a customer's key.";
        notes.push(bypassed.to_owned());
    }

    notes.extend(options.iter().filter_map(|option| {
        let why = option.objection.as_ref()?;
        Some(format!("{} is never recommended, because {why}.", option.name))
    }));

    notes.push(
        "Not included: labor beyond the price of disks, volume discounts on storage, compression, packing, storage at both places during \
         a move, and free allowances other than egress in proportion to stored data."
            .to_owned(),
    );
    notes
}

fn partial_days(workload: &Workload<'_>) -> Option<String> {
    let logged_days = workload.spans.request_days.min(workload.spans.storage_days);

    (logged_days < PARTIAL_DAYS_SHARE * workload.days as f64).then(|| {
        "The log begins or ends within a day. This table uses its own duration; the other amounts \
         count whole days, and are therefore lower."
            .to_owned()
    })
}

/// A warning for a log that may span just two runs of a monthly job, and cannot show whether they recur.
fn long_pause(workload: &Workload<'_>) -> Option<String> {
    let spans = workload.spans;
    let is_long = spans.pause_days >= 2.0 && spans.pause_days * 4.0 > spans.request_days;

    is_long.then(|| {
        let excess_percent = spans.pause_days / spans.request_days * 100.0;
        format!(
            "The log has no reads for {:.0} of its {}. If the reads recur at that interval, requests \
             and egress may be overstated by up to {excess_percent:.0} %: use a longer log before you choose.",
            spans.pause_days,
            days(workload.days)
        )
    })
}
