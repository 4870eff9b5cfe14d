//! Tests that egress is priced for the bytes that cross the border of the provider's network, and for no others.

use vaultaire_proto::money::NanoUsd;

use super::*;
use crate::tests::read_text;

const PUBLIC: &str = "192.0.2.3";
const PRIVATE: &str = "10.0.0.5";

/// The line of each format for a request of 100 GiB on a day of January.
#[derive(Clone, Copy, Debug)]
enum Format {
    ServerLog,
    CloudTrail,
    Azure,
    Google,
}

#[derive(Clone, Copy, Debug)]
enum Request {
    Upload,
    Download,
    Copy,
}

const FORMATS: [Format; 4] = [Format::ServerLog, Format::CloudTrail, Format::Azure, Format::Google];

impl Format {
    fn line(self, day: u64, request: Request, client: &str) -> String {
        let size = 100 * GIB;
        let (received, sent) = [(size, 0), (0, size), (0, 0)][request as usize];
        let named = |names: [&'static str; 3]| names[request as usize];
        let id = format!("R{day}{request:?}{client}");

        match self {
            Self::ServerLog => format!(
                "owner b [{day:02}/Jan/2025:00:00:00 +0000] {client} user {id} {} {day} \"-\" 200 - {sent} {size} 7 5 \"-\" \"-\" - host\n",
                named(["REST.PUT.OBJECT", "REST.GET.OBJECT", "REST.COPY.OBJECT_GET"])
            ),
            Self::CloudTrail => format!(
                r#"{{"eventVersion": "1.09", "eventTime": "2025-01-{day:02}T00:00:00Z", "eventSource": "s3.amazonaws.com",
                    "eventName": "{}", "sourceIPAddress": "{client}", "requestID": "{id}",
                    "requestParameters": {{"bucketName": "b", "key": "{day}", "x-amz-copy-source": "b/{day}"}},
                    "additionalEventData": {{"bytesTransferredIn": {received}, "bytesTransferredOut": {sent}}}}}"#,
                named(["PutObject", "GetObject", "UploadPartCopy"])
            ),
            Self::Azure => format!(
                r#"{{"time": "2025-01-{day:02}T00:00:00Z", "category": "StorageRead", "operationName": "{}",
                    "statusCode": 200, "callerIpAddress": "{client}:5", "correlationId": "{id}",
                    "properties": {{"objectKey": "/a/b/{day}", "requestBodySize": {received}, "responseBodySize": {sent}}}}}"#,
                named(["PutBlob", "GetBlob", "CopyBlobSource"])
            ),
            Self::Google => {
                let at_us = (START_S + (day - 1) * DAY_S) * 1_000_000;
                let method = named(["PUT", "GET", "POST"]);
                let uri = match request {
                    Request::Copy => format!("/storage/v1/b/b/o/{day}/rewriteTo/b/other/o/copy"),
                    Request::Upload | Request::Download => format!("/b/{day}"),
                };
                format!("{at_us},{client},{method},{uri},200,{received},{sent},b,{day}\n")
            }
        }
    }

    /// Thirty days, each with these requests for a new object.
    fn log(self, requests: &[(Request, &str)]) -> Log {
        let mut text = String::new();
        if let Self::Google = self {
            text += "time_micros,c_ip,cs_method,cs_uri,sc_status,cs_bytes,sc_bytes,cs_bucket,cs_object\n";
        }

        for day in 1..=30 {
            text.extend(requests.iter().map(|(request, client)| self.line(day, *request, client)));
        }
        read_text(&text)
    }

    /// The comparison if the owner says that all clients are outside.
    fn compare(self, requests: &[(Request, &str)]) -> Hosting {
        Simulation::with_rules(books::builtin(), self.log(requests), "").compare(&outside())
    }
}

fn egress(hosting: &Hosting, name: &str) -> i128 {
    find(hosting, name).costs.egress_nanousd
}

#[test]
fn a_server_side_copy_pays_no_egress() {
    for format in FORMATS {
        let downloaded = format.compare(&[(Request::Upload, PUBLIC), (Request::Download, PUBLIC)]);
        assert!(egress(&downloaded, option::STAY) > 200_000_000_000, "{format:?}");

        let copied = format.compare(&[(Request::Upload, PUBLIC), (Request::Copy, PUBLIC)]);
        for name in [option::STAY, option::CACHE, "azure-eastus"] {
            assert_eq!(egress(&copied, name), 0, "{format:?}, {name}");
        }
    }
}

#[test]
fn the_current_bill_has_no_egress_for_a_copy() {
    let log = Format::ServerLog.log(&[(Request::Upload, PUBLIC), (Request::Copy, PUBLIC)]);
    let options = Options { egress: Some(NanoUsd(90_000_000)), ..Options::default() };

    let logged = Simulation::of_log(log, options).advice.logged.unwrap();
    assert_eq!(logged.today.by_kind.egress, 0);
}

#[test]
fn private_addresses_are_inside_whatever_the_owner_says() {
    for format in FORMATS {
        let hosting = format.compare(&[(Request::Upload, PRIVATE), (Request::Download, PUBLIC)]);
        let downloads = egress(&hosting, option::STAY) as f64 / 1e9;

        // After a move, the writers send as many bytes as the readers receive today.
        assert!(downloads > 200.0, "{format:?}");
        assert_dollars(egress(&hosting, "cloudflare-r2"), downloads);
        assert!(hosting.notes.concat().contains("and 0 % of the uploads"), "{:?}", hosting.notes);

        let hosting = format.compare(&[(Request::Upload, PUBLIC), (Request::Download, PRIVATE)]);
        assert_eq!(egress(&hosting, option::STAY), 0, "{format:?}");
    }
}

#[test]
fn readers_inside_do_not_fill_the_cache() {
    let assumptions = Assumptions { cache_bytes: Some(100 * TB), ..outside() };

    for format in FORMATS {
        let cached_share = |first_reader| {
            let requests = [(Request::Download, first_reader), (Request::Download, PUBLIC)];
            let simulation = Simulation::with_rules(books::builtin(), format.log(&requests), "");

            let hosting = simulation.compare(&assumptions);
            egress(&hosting, option::CACHE) as f64 / egress(&hosting, option::STAY) as f64
        };

        assert!(cached_share("192.0.2.4") < 0.51, "{format:?}");
        assert!(cached_share(PRIVATE) > 0.99, "{format:?}");
    }
}

#[test]
fn steady_readers_inside_do_not_hide_a_burst_of_egress() {
    let compare = |outside_days: &[u64]| {
        let download = |day, client: &str| Format::ServerLog.line(day, Request::Download, client);
        let inside = (1..=30).map(|day| download(day, PRIVATE));
        let public = outside_days.iter().map(|day| download(*day, PUBLIC));

        let log = read_text(&String::from_iter(inside.chain(public)));
        let hosting = Simulation::with_rules(books::builtin(), log, "").compare(&outside());
        find(&hosting, "cloudflare-r2").uncertainties.concat()
    };

    let recurring = compare(&[1, 5, 9, 13, 17, 21, 25]);
    assert!(!recurring.contains("whether that recurs"), "{recurring}");

    let burst = compare(&[11, 12, 13, 14, 15, 16, 17]);
    assert!(burst.contains("for clients with public addresses, 700"), "{burst}");
}

#[test]
fn downloads_by_cloudfront_pay_no_egress() {
    let lines = (1..=30).map(|day| Format::ServerLog.line(day, Request::Download, PUBLIC));
    let text = String::from_iter(lines);

    for text in [
        text.replace(r#""-" "-""#, r#""-" "Amazon CloudFront""#),
        text.replace(&format!("{PUBLIC} user"), "- svc:cloudfront.amazonaws.com"),
    ] {
        let simulation = Simulation::with_rules(books::builtin(), read_text(&text), "");
        assert_eq!(egress(&simulation.compare(&outside()), option::STAY), 0, "{text}");
    }
}

#[test]
fn a_move_names_the_egress_of_writers_that_may_be_inside() {
    let hosting =
        Format::ServerLog.compare(&[(Request::Upload, PUBLIC), (Request::Download, PUBLIC)]);
    let verdict = hosting.verdict.join(" ");

    assert!(find(&hosting, &hosting.recommended).leaves_provider(), "{verdict}");
    assert!(verdict.contains("their egress adds $2"), "{verdict}");
}
