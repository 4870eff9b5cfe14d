//! `vaultaire cluster salvage`: has the server re-create objects from blobs that the metadata does not refer to,
//! and reports which objects were salvaged and which were skipped.

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::arguments::s3_url;
use crate::client::{Target, refused};
use crate::output::findings::FINDINGS_MAX;
use crate::output::{Output, bytes, line, time};

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// A bucket and prefix, such as s3://photos/2027/.
    url: String,
    /// List the objects without creating them.
    #[arg(long)]
    dry_run: bool,
    /// Also salvage objects that may have newer content in an unexamined blob or in another region.
    #[arg(long)]
    allow_stale: bool,
    /// Also overwrite objects that are older than the blob. A versioned bucket keeps them as
    /// noncurrent versions.
    #[arg(long)]
    replace_older: bool,
    /// Also join the parts of multipart uploads. An upload that was never completed gives a
    /// truncated object, so check the sizes.
    #[arg(long)]
    assemble_parts: bool,
    /// Also salvage objects that other users may be able to read: a policy depends on their lost tags, or
    /// their bucket had another owner or policy.
    #[arg(long)]
    accept_access: bool,
    /// Salvage only this content of one key, such as a noncurrent version. The list shows the IDs.
    #[arg(long, value_name = "ID")]
    content: Option<String>,
}

pub async fn run(target: &Target, args: Args, output: Output) -> Result<(), Error> {
    let (bucket, prefix) = s3_url::parse(&args.url, true)?;
    let request = admin::SalvageRequest {
        bucket: format!("{BUCKETS}{bucket}"),
        prefix: prefix.to_owned(),
        validate_only: args.dry_run,
        allow_stale: args.allow_stale,
        replace_older: args.replace_older,
        assemble_parts: args.assemble_parts,
        accept_access: args.accept_access,
        content_id: args.content.clone().unwrap_or_default(),
        ..Default::default()
    };

    let client = target.connect().await?;
    let mut stream = client.call(request).await?;
    let mut totals = Totals::default();
    let mut listed = Vec::new();

    // The salvaged objects are reported even if the search was incomplete.
    let activity = output.activity("searching the backends");
    let outcome = loop {
        let message = stream.message().await;
        activity.finish_and_clear();

        let object = match message {
            Ok(Some(object)) => object,
            ended => break ended.map(drop).map_err(refused),
        };

        totals.count(&object);
        match output {
            Output::People => line(&object_text(bucket, &object))?,
            Output::Programs if listed.len() < FINDINGS_MAX => listed.push(object_json(&object)),
            Output::Programs => {}
        }
    };

    output.print(&totals.to_json(&listed), || totals.text(&args))?;
    outcome?;

    if totals.unrecovered > 0 && !args.dry_run {
        return Err(Error::Problem(format!(
            "{} object(s) were not recovered, and `vaultaire cluster reconcile --discard` would delete \
             their data; the list gives the reason for each",
            totals.unrecovered
        )));
    }
    Ok(())
}

#[derive(Default)]
struct Totals {
    objects: u64,
    unverified: u64,
    assembled: u64,
    skipped: u64,
    unrecovered: u64,
    other_contents: u64,
}

impl Totals {
    fn count(&mut self, object: &admin::SalvageResponse) {
        self.other_contents += object.contents.len().saturating_sub(1) as u64;

        if object.refusal.is_empty() {
            self.objects += 1;
            self.unverified += u64::from(object.is_unverified);
            self.assembled += u64::from(parts(object) > 0);
        } else {
            self.skipped += 1;
            self.unrecovered += u64::from(object.is_unrecovered);
        }
    }

    fn to_json(&self, listed: &[Value]) -> Value {
        json!({
            "objects": self.objects,
            "unverified": self.unverified,
            "assembled": self.assembled,
            "left_out": self.skipped,
            "unrecovered": self.unrecovered,
            "other_contents": self.other_contents,
            "listed": listed,
        })
    }

    fn text(&self, args: &Args) -> String {
        let Self { objects, unverified, assembled, skipped, other_contents, .. } = *self;
        let mut text = if args.dry_run {
            format!(
                "{objects} object(s) can be salvaged; run the command without --dry-run to create them"
            )
        } else {
            format!("{objects} object(s) salvaged, {skipped} skipped")
        };

        for (count, warning) in [
            (unverified, "object(s) had no checksum and are NOT VERIFIED: check their content"),
            (
                assembled,
                "object(s) consist of parts whose upload may have been incomplete: check their sizes",
            ),
            (
                other_contents,
                "other content(s) of these keys, such as noncurrent versions, are salvaged only with --content",
            ),
        ] {
            if count > 0 {
                text += &format!("\n{count} {warning}");
            }
        }
        text
    }
}

fn object_text(bucket: &str, object: &admin::SalvageResponse) -> String {
    let mut notes = Vec::new();
    if object.refusal.is_empty() {
        if object.is_unverified {
            notes.push("NOT VERIFIED, its label has no checksum".to_owned());
        }
        if let Some(content) = chosen(object).filter(|content| !content.gap.is_empty()) {
            notes.push(format!("INCOMPLETE unless its client skipped the number: {}", content.gap));
        }
        let last_begun = object.contents.iter().max_by_key(|one| (one.began_ms, one.written_ms));
        if last_begun.is_some_and(|newest| newest.id != object.content_id) {
            notes.push("a LATER content exists, which now counts as superseded".to_owned());
        }
    } else {
        notes.push(format!("skipped, because {}", object.refusal));
    }

    let written = time(object.written_ms);
    let size = bytes(object.size_bytes);
    let separator = if notes.is_empty() { "" } else { ": " };
    let mut text = format!(
        "{written}  {size:>10}  s3://{bucket}/{}{separator}{}",
        object.key,
        notes.join("; ")
    );

    if object.contents.len() > 1 || !object.refusal.is_empty() || parts(object) > 0 {
        text.extend(object.contents.iter().map(content_text));
    }
    text
}

fn content_text(content: &admin::SalvageContent) -> String {
    let admin::SalvageContent { id, size_bytes, written_ms, parts, began_ms, gap } = content;
    let form = if *parts > 0 { format!(" in {parts} part(s)") } else { String::new() };
    let began = if *began_ms > 0 { format!(", begun {}", time(*began_ms)) } else { String::new() };
    let gap = if gap.is_empty() { String::new() } else { format!("; {gap}") };
    format!(
        "\n    content {id}: {size_bytes} bytes{form}{began}, stored {}{gap}",
        time(*written_ms)
    )
}

/// The content that was salvaged or skipped.
fn chosen(object: &admin::SalvageResponse) -> Option<&admin::SalvageContent> {
    object.contents.iter().find(|content| content.id == object.content_id)
}

fn parts(object: &admin::SalvageResponse) -> u64 {
    chosen(object).map_or(0, |content| content.parts)
}

fn content_json(content: &admin::SalvageContent) -> Value {
    json!({
        "id": content.id,
        "size_bytes": content.size_bytes,
        "written_ms": content.written_ms,
        "parts": content.parts,
        "began_ms": content.began_ms,
        "gap": content.gap,
    })
}

fn object_json(object: &admin::SalvageResponse) -> Value {
    json!({
        "key": object.key,
        "size_bytes": object.size_bytes,
        "written_ms": object.written_ms,
        "refusal": object.refusal,
        "is_unverified": object.is_unverified,
        "is_unrecovered": object.is_unrecovered,
        "content_id": object.content_id,
        "contents": object.contents.iter().map(content_json).collect::<Vec<_>>(),
    })
}
