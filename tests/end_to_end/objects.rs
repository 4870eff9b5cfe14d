//! Objects that tests write and read, and the check that no copy in a cluster is lost.

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};
use vaultaire_tests::cluster::{BUCKET, Cluster};

pub async fn write(client: &Client, bucket: &str, key: &str, body: impl Into<Vec<u8>>) {
    let put = client.put_object().bucket(bucket).key(key).body(ByteStream::from(body.into()));
    put.send().await.unwrap_or_else(|error| panic!("PUT {key}: {error:?}"));
}

pub async fn read(client: &Client, bucket: &str, key: &str) -> Vec<u8> {
    let got = client.get_object().bucket(bucket).key(key).send().await;
    let got = got.unwrap_or_else(|error| panic!("GET {key}: {error:?}"));
    got.body.collect().await.expect("a body").into_bytes().to_vec()
}

/// The bytes of a small object.
pub fn body(number: usize) -> Vec<u8> {
    format!("the bytes of object {number} ").repeat(100 * (number + 1)).into_bytes()
}

pub async fn put(cluster: &Cluster, node: usize, key: &str, body: impl AsRef<[u8]>) {
    let put = cluster.client(node).put_object().bucket(BUCKET).key(key);
    let put = put.body(ByteStream::from(body.as_ref().to_vec())).send().await;
    put.unwrap_or_else(|error| panic!("{key} through node {node}: {error:?}"));
}

pub async fn get(cluster: &Cluster, node: usize, key: &str) -> Vec<u8> {
    let got = cluster.client(node).get_object().bucket(BUCKET).key(key).send().await;
    let got = got.unwrap_or_else(|error| panic!("{key} through node {node}: {error:?}"));
    got.body.collect().await.expect("a body").into_bytes().to_vec()
}

pub async fn put_parts(client: &Client, key: &str, parts: Vec<Vec<u8>>) {
    let created = client.create_multipart_upload().bucket(BUCKET).key(key).send().await;
    let upload = created.expect("an upload").upload_id.expect("an id");
    let mut completed = CompletedMultipartUpload::builder();
    for (number, bytes) in (1..).zip(parts) {
        let part = client.upload_part().bucket(BUCKET).key(key).upload_id(&upload);
        let part = part.part_number(number).body(ByteStream::from(bytes)).send().await;
        let etag = part.expect("a part").e_tag.expect("a tag");
        completed =
            completed.parts(CompletedPart::builder().part_number(number).e_tag(etag).build());
    }
    let complete = client.complete_multipart_upload().bucket(BUCKET).key(key);
    let complete = complete.upload_id(upload).multipart_upload(completed.build());
    complete.send().await.expect("a complete upload");
}

/// Asserts that every copy in the metadata exists with the right bytes, and no others.
pub fn assert_verified(cluster: &Cluster, asked: usize) {
    let checked = cluster.try_run_cli(asked, &["verify"]);
    let told = String::from_utf8_lossy(&checked.stdout);
    assert!(checked.status.success(), "{told} {}", String::from_utf8_lossy(&checked.stderr));
}
