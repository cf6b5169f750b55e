//! The details of the S3 protocol on one node, and bad input.

use std::io::Write;
use std::net::{Shutdown, TcpStream};

use base64::Engine;
use ring::hmac;

use super::{MIB, alone, aws_chunked, signed_chunk};
use crate::common::Data;
use crate::common::s3::{KEYS, content, sha256};

#[test]
fn a_bucket_may_be_in_the_host_name() {
    let place = Data::new("objects-hosts");
    let host = alone(&place);
    assert_eq!(host.ask("PUT /shop/a", &[("host", "shop.localhost:9000")], b"virtual").status, 200);
    assert_eq!(host.ok("GET /shop/shop/a", b"").body, b"virtual");
    for name in ["s3.example.org", "s3.localhost"] {
        assert_eq!(host.ask("GET /shop/shop/a", &[("host", name)], b"").body, b"virtual", "{name}");
    }
    for method in ["GET", "HEAD"] {
        let request = host.s3().sign(&format!("{method} /shop/shop/a"), &[("range", "bytes=1-2")], 0);
        assert_eq!(host.s3().begin(&request, b"").unwrap().status, 206);
    }
}

#[test]
fn a_bucket_has_a_head_and_a_location() {
    let place = Data::new("objects-bucket");
    let host = alone(&place);
    for (bucket, status) in [("shop", 200), ("other", 404)] {
        for request in [format!("HEAD /{bucket}"), format!("GET /{bucket}?location=")] {
            let answer = host.s3().begin(&host.s3().sign(&request, &[], 0), b"").unwrap();
            assert_eq!(answer.status, status, "{request}");
        }
    }
}

#[test]
fn a_read_obeys_its_conditions() {
    let place = Data::new("objects-conditions");
    let host = alone(&place);
    host.ok("PUT /shop/a", b"tea");
    let head = host.ok("GET /shop/a", b"").head;
    let [etag, written] =
        ["ETag: ", "Last-Modified: "].map(|name| head.lines().find_map(|it| it.strip_prefix(name)).unwrap());
    let (other, earlier) = ("\"0\"", "Sat, 01 Jan 2000 00:00:00 GMT");
    for (conditions, status) in [
        (&[("if-match", etag)][..], 200),
        (&[("if-match", other)], 412),
        (&[("if-none-match", etag)], 304),
        (&[("if-none-match", other)], 200),
        (&[("if-modified-since", written)], 304),
        (&[("if-modified-since", earlier)], 200),
        (&[("if-unmodified-since", written)], 200),
        (&[("if-unmodified-since", earlier)], 412),
        // A tag takes precedence over a date.
        (&[("if-match", etag), ("if-unmodified-since", earlier)], 200),
        (&[("if-none-match", other), ("if-modified-since", written)], 200),
        (&[("range", "bytes=1-"), ("if-range", etag)], 206),
        (&[("range", "bytes=1-"), ("if-range", other)], 200),
        // Another version may have been written in the same second.
        (&[("range", "bytes=1-"), ("if-range", written)], 200),
    ] {
        assert_eq!(host.ask("GET /shop/a", conditions, b"").status, status, "{conditions:?}");
    }
}

#[test]
fn a_list_of_versions_passes_a_key_that_is_replaced_between_its_pages() {
    let place = Data::new("objects-version-pages");
    let host = alone(&place);
    host.ok("PUT /shop/a", b"tea");
    host.ok("PUT /shop/b", b"milk");
    let marker = host.ok("GET /shop?max-keys=1&versions=", b"").elements("NextVersionIdMarker").concat();
    host.ok("PUT /shop/a", b"coffee");
    let page = host.ok(&format!("GET /shop?key-marker=a&version-id-marker={marker}&versions="), b"");
    assert_eq!(page.elements("Key"), ["b"]);
}

#[test]
fn an_empty_version_id_is_refused_in_a_url_and_names_no_version_in_a_batch() {
    let place = Data::new("objects-empty-version");
    let host = alone(&place);
    host.ok("PUT /shop/a", b"tea");
    assert_eq!(host.ask("DELETE /shop/a?versionId=", &[], b"").elements("Code"), ["InvalidArgument"]);
    assert_eq!(host.ok("GET /shop/a", b"").body, b"tea");
    host.ok("POST /shop?delete=", b"<Delete><Object><Key>a</Key><VersionId/></Object></Delete>");
    assert_eq!(host.ask("GET /shop/a", &[], b"").elements("Code"), ["NoSuchKey"]);
}

#[test]
fn a_repeated_completion_succeeds_only_with_the_same_parts() {
    let place = Data::new("objects-repeated");
    let host = alone(&place);
    let id = host.ok("POST /shop/a?uploads=", b"").elements("UploadId").concat();
    let head = host.ok(&format!("PUT /shop/a?partNumber=1&uploadId={id}"), b"tea").head;
    let etag = head.lines().find_map(|line| line.strip_prefix("ETag: ")).unwrap();
    let complete = |etag: &str, size: &str| {
        let part = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
        let xml = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
        host.ask(&format!("POST /shop/a?uploadId={id}"), &[("x-amz-mp-object-size", size)], xml.as_bytes())
            .status
    };
    let overlapping = std::thread::scope(|scope| {
        [(); 8].map(|()| scope.spawn(|| complete(etag, "3"))).map(|client| client.join().unwrap())
    });
    assert_eq!(overlapping, [200; 8]);
    let other = format!("\"{}\"", "0".repeat(32));
    let all = [(etag, "3"), (etag, "3"), (etag, "4"), (&other, "3")];
    assert_eq!(all.map(|(etag, size)| complete(etag, size)), [200, 200, 400, 404]);
}

#[test]
fn a_deletion_of_several_objects_checks_its_body() {
    let place = Data::new("objects-xml");
    let host = alone(&place);
    host.ok("PUT /shop/a", b"kept");
    let xml = |key: &str| format!("<Delete><Object><Key>{key}</Key></Object></Delete>");
    for (header, body, code) in [
        (("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="), xml("a"), "BadDigest"),
        (("x-amz-checksum-crc32", "AAAAAA=="), xml("a"), "BadDigest"),
        (("x-amz-content-sha256", &*sha256(b"other")), xml("a"), "BadDigest"),
        (("accept", "*/*"), xml("a<![CDATA[/b]]>"), "MalformedXML"),
    ] {
        assert_eq!(host.ask("POST /shop?delete=", &[header], body.as_bytes()).elements("Code"), [code]);
    }
    assert_eq!(host.ok("GET /shop/a", b"").body, b"kept");
}

#[test]
fn a_deletion_names_an_emoji_by_a_reference() {
    let place = Data::new("objects-emoji");
    let host = alone(&place);
    host.ok("PUT /shop/%F0%9F%98%80%C3%BC", b"photo");
    let xml = b"<Delete><Object><Key>&#128512;&#xfc;</Key></Object></Delete>";
    let forged = host.s3().sign("POST /shop?delete=", &[], xml.len()).replace("Signature=", "Signature=0");
    assert!(host.s3().send(&forged, xml).unwrap().status >= 400);
    host.ok("GET /shop/%F0%9F%98%80%C3%BC", b"");
    let deleted = host.ask("POST /shop?delete=", &[("x-amz-content-sha256", &*sha256(xml))], xml);
    assert_eq!(deleted.elements("Key"), ["😀ü"]);
    assert_eq!(host.ask("GET /shop/%F0%9F%98%80%C3%BC", &[], b"").status, 404);
    // Some clients require a message.
    assert!(host.ask("POST /shop?delete=", &[], b"<").elements("Message")[0].contains("malformed XML"));
}

#[test]
fn the_metadata_and_the_checksum_that_a_put_asks_for_are_returned() {
    let place = Data::new("objects-metadata");
    let host = alone(&place);
    host.ask("PUT /shop/a", &[("x-amz-meta-author", "José"), ("x-amz-checksum-algorithm", "CRC32")], b"");
    let head = host.ask("GET /shop/a", &[("x-amz-checksum-mode", "ENABLED")], b"").head;
    assert!(head.contains("x-amz-meta-author: José") && head.contains("crc32: AAAAAA=="), "{head}");
}

#[test]
fn the_values_of_a_repeated_metadata_header_are_joined() {
    let place = Data::new("objects-repeated");
    let host = alone(&place);
    let head = host.s3().sign("PUT /shop/a", &[("x-amz-meta-tag", "red,blue")], 0);
    let send = |values: &str| host.s3().send(&head.replace("red,blue", values), b"").unwrap().status;
    assert_eq!(send("red,blue\r\nx-amz-meta-tag: unsigned"), 403);
    assert_eq!(send("red\r\nx-amz-meta-tag: blue"), 200);
    assert!(host.ok("GET /shop/a", b"").head.contains("x-amz-meta-tag: red,blue\r\n"));
}

#[test]
fn keys_keep_their_spaces_pluses_and_carriage_returns() {
    let place = Data::new("objects-keys");
    let host = alone(&place);
    let head = host.s3().sign("PUT /shop/a%20b", &[], 5).replace("a%20b", "a+b");
    assert_eq!(host.s3().send(&head, b"space").unwrap().status, 200);
    host.ok("PUT /shop/a%2Bb", b"plus");
    for (source, content) in [("shop/a+b", &b"space"[..]), ("shop/a%2Bb", b"plus")] {
        assert_eq!(host.ask("PUT /shop/copy", &[("x-amz-copy-source", source)], b"").status, 200);
        assert_eq!(host.ok("GET /shop/copy", b"").body, content);
    }
    host.ok("PUT /shop/Icon%0D", b"a\r\n");
    assert_eq!(host.ok("GET /shop?prefix=I", b"").elements("Key"), ["Icon&#13;"]);
    assert_eq!(host.ok("GET /shop/Icon%0D", b"").body, b"a\r\n");
}

#[test]
fn the_names_of_headers_are_spelled_as_by_amazon() {
    let place = Data::new("objects-header-case");
    let host = alone(&place);
    assert!(host.ask("PUT /shop/a", &[("x-amz-meta-author", "Ada")], b"tea").head.contains("\nETag: "));
    let head = host.ask("GET /shop/a", &[("range", "bytes=0-1")], b"").head;
    for name in ["ETag", "Content-Length", "Content-Range", "Date", "Last-Modified", "x-amz-meta-author"] {
        assert!(head.contains(&format!("\n{name}: ")), "{head}");
    }
}

#[test]
fn a_client_that_signs_for_the_region_us_is_told_another_one() {
    let place = Data::new("objects-region");
    let host = alone(&place);
    let head = host.s3().sign("GET /", &[], 0).replace("/us-east-1/", "/US/");
    assert_eq!(host.s3().send(&head, b"").unwrap().elements("Region"), ["us-east-1"]);
}

#[test]
fn a_presigned_put_cannot_copy() {
    let place = Data::new("objects-presigned");
    let host = alone(&place);
    host.ok("PUT /shop/secret", b"secret");
    let (s3, copy) = (host.s3(), "x-amz-copy-source: shop/secret\r\n");
    for head in [s3.presign("PUT /shop/upload", 0), s3.sign("PUT /shop/upload", &[], 0)] {
        assert_eq!(s3.send(&format!("{head}{copy}"), b"").unwrap().status, 403);
        assert_eq!(s3.send(&head, b"").unwrap().status, 200);
        assert_eq!(host.ok("GET /shop/upload", b"").body, b"");
    }
}

#[test]
fn a_valid_signature_of_version_2_is_refused() {
    let place = Data::new("objects-version-2");
    let (host, key) =
        (alone(&place), hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &KEYS.as_bytes()[5..]));
    let sign = |date: &str| {
        base64::prelude::BASE64_STANDARD.encode(hmac::sign(&key, format!("GET\n\n\n{date}\n/").as_bytes()))
    };
    let (date, encoded) =
        ("Wed, 01 Jan 2020 00:00:00 GMT", sign("9999999999").replace('+', "%2B").replace('=', "%3D"));
    for head in [
        format!("GET / HTTP/1.1\r\nhost: a\r\ndate: {date}\r\nauthorization: AWS shop:{}\r\n", sign(date)),
        format!(
            "GET /?AWSAccessKeyId=shop&Expires=9999999999&%53ignature={encoded}&X-Amz-Signature=&X-Amz-SignedHeaders=host HTTP/1.1\r\nhost: a\r\n"
        ),
    ] {
        let answer = host.s3().send(&head, b"").unwrap();
        assert!(answer.status == 400 && answer.elements("Message")[0].contains("AWS4-HMAC-SHA256"), "{head}");
    }
}

#[test]
fn a_refused_put_leaves_nothing() {
    let place = Data::new("objects-refused");
    let (host, bytes) = (alone(&place), content(1, 5_000));
    for (header, status) in [
        (("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="), 400),
        (("content-md5", "tea"), 400),
        (("x-amz-checksum-crc32", "AAAAAA=="), 400),
        (("x-amz-content-sha256", &*sha256(b"other")), 400),
        (("x-amz-trailer", "x-amz-checksum-crc32"), 400),
        (("x-amz-decoded-content-length", "4990"), 400),
        (("x-amz-meta-long", &"x".repeat(9_000)), 400),
        (("x-amz-date", "20200101T000000Z"), 403),
        (("if-none-match", "*"), 501),
        (("if-match", "\"tag\""), 501),
        (("if-unmodified-since", "Mon, 01 Jan 2001 00:00:00 GMT"), 501),
        (("content-range", "bytes 1-5000/5001"), 501),
        (("x-amz-acl", "public-read"), 501),
        (("x-amz-grant-read", "id=1"), 501),
        (("x-amz-server-side-encryption", "AES256"), 501),
        (("x-amz-server-side-encryption-customer-algorithm", "AES256"), 501),
        (("x-amz-object-lock-mode", "COMPLIANCE"), 501),
        (("x-amz-storage-class", "GLACIER"), 501),
        (("x-amz-tagging", "a=b"), 501),
        (("x-amz-write-offset-bytes", "1"), 501),
    ] {
        assert_eq!(host.ask("PUT /shop/a", &[header], &bytes).status, status, "{}", header.0);
    }
    assert_eq!(host.ask("PUT /shop/a?x-amz-acl=public-read", &[], &bytes).status, 501);
    for request in
        ["PUT /shop/a?encryption=", "PUT /shop/a?partNumber=1", "DELETE /shop?metadataConfiguration="]
    {
        assert_eq!(host.ask(request, &[], b"").status, 501, "{request}");
    }
    assert_eq!(host.ask("PUT /shop/a", &[("x-amz-meta-a", "=?=")], b"").status, 400);
    let part = [("x-amz-copy-source", "shop/b"), ("x-amz-copy-source-range", "bytes=0-1")];
    assert_eq!(host.ask("PUT /shop/a", &part, b"").status, 501);
    let configured = |inner: &str| {
        let xml = format!("<CreateBucketConfiguration>{inner}</CreateBucketConfiguration>");
        host.ask("PUT /other", &[], xml.as_bytes()).status
    };
    let tag = "<Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags>";
    let all = [tag, "<Bucket><Type>Directory</Type></Bucket>", &"<a/>".repeat(100_000), ""];
    assert_eq!(all.map(configured), [501, 501, 400, 200]);
    let listed = |region| host.ok(&format!("GET /?bucket-region={region}"), b"").elements("Name").len();
    assert_eq!(["us-east-1", "eu-west-1"].map(listed), [2, 0]);
    let hashes = host.s3().presign("PUT /shop/a", 0) + &"x-amz-content-sha256: STREAMING-X\r\n".repeat(2);
    assert!(host.s3().send(&hashes, b"").unwrap().elements("Message")[0].contains("twice"));
    let twice = host.s3().sign("PUT /shop/a", &[], 0).replace("SignedHeaders=", "SignedHeaders=host;");
    assert!(host.s3().send(&twice, b"").unwrap().elements("Message")[0].contains("twice"));
    assert_eq!(host.ask("PUT /shop/a%00", &[], &bytes).status, 400);
    assert_eq!(
        host.ask("POST /shop", &[("content-type", "multipart/form-data; boundary=a")], b"").status,
        501
    );
    assert_eq!(host.s3().send("PUT /shop/a HTTP/1.1\r\nhost: a\r\n", b"").unwrap().status, 403);

    let chunked = |len: &str, body: &[u8]| {
        // The node may close the connection before its answer is read.
        host.s3()
            .ask("PUT /shop/a", &aws_chunked(len), body)
            .map(|answer| answer.elements("Message").concat())
    };
    let tea = b"3\r\ntea\r\n0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n";
    for (len, says) in [("2", "longer"), ("4", "shorter"), ("3", "checksum")] {
        assert!(chunked(len, tea).unwrap().contains(says), "{says}");
    }
    let huge = chunked("1073741824", &[signed_chunk(1 << 30), vec![0; 20 * MIB]].concat());
    assert!(huge.map_or_else(
        |error| error.kind() == std::io::ErrorKind::ConnectionReset,
        |it| it.contains("16 MiB")
    ));

    // The client leaves after the first chunk.
    let mut cut = TcpStream::connect(host.s3().0).unwrap();
    let head = host.s3().sign("PUT /shop/a", &[], 3 * MIB) + "\r\n";
    cut.write_all(&[head.as_bytes(), &content(1, MIB + 1)].concat()).unwrap();
    host.expect_chunks(1);
    cut.shutdown(Shutdown::Both).unwrap();
    host.expect_chunks(0);
    assert_eq!(host.ok("GET /shop", b"").elements("Key"), [""; 0]);
}

#[test]
fn keys_with_control_characters_are_listed_and_deleted() {
    let place = Data::new("objects-control");
    let host = alone(&place);
    host.ok("PUT /shop/a%01%0D%EF%BF%BFb", b"tea");
    let begun = host.ok("POST /shop/a%01%0D%EF%BF%BFb?uploads=", b"");
    for answer in [begun, host.ok("GET /shop", b""), host.ok("GET /shop?uploads=", b"")] {
        assert_eq!(answer.elements("Key"), ["a&#1;&#13;&#65535;b"]);
    }
    let deleted =
        host.ok("POST /shop?delete=", b"<Delete><Object><Key>a&#1;&#13;&#65535;b</Key></Object></Delete>");
    assert_eq!(deleted.elements("Key").len(), 1);
    assert_eq!(host.ok("GET /shop", b"").elements("Key"), [""; 0]);
    assert_eq!(host.ok("GET /?prefix=%01", b"").elements("Prefix"), ["&#1;"]);
    for request in ["GET /shop?max-keys=%01", "GET /shop?%01=", "DELETE /shop/a?versionId=%C3%A9"] {
        assert_eq!(host.ask(request, &[], b"").status, 400, "{request}");
    }
}

#[test]
fn a_put_without_a_length_does_not_empty_its_object() {
    let place = Data::new("objects-no-length");
    let host = alone(&place);
    host.ok("PUT /shop/a", b"tea");
    let head = host.s3().presign("PUT /shop/a", 0).replace("content-length: 0\r\n", "");
    assert_eq!(host.s3().send(&head, b"").unwrap().status, 411);
    assert_eq!(host.ok("GET /shop/a", b"").body, b"tea");
}

#[test]
fn a_hint_in_the_url_does_not_choose_the_operation() {
    let place = Data::new("objects-hint");
    let host = alone(&place);
    host.ok("PUT /shop/a", b"tea");
    assert_eq!(host.ask("PUT /shop/b?x-id=PutObject", &[("x-amz-copy-source", "shop/a")], b"").status, 200);
    assert_eq!(host.ok("GET /shop/b", b"").body, b"tea");
}

#[test]
fn the_requests_of_libcloud_bun_and_the_crt_are_understood() {
    let place = Data::new("objects-dialects");
    let host = alone(&place);
    host.ok("PUT /shop/empty?response-content-type=text%2Fplain", b"");
    assert_eq!(host.ok("GET /shop?Version=2006-03-01", b"").elements("Key"), ["empty"]);
    let refused = host.ask("GET /shop/empty", &[("range", "bytes=0-8388607")], b"");
    assert_eq!((refused.status, refused.elements("ActualObjectSize")), (416, vec!["0".into()]));
}
