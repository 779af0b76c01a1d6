//! `pyralog.schema.required`.

use super::registry::{Registry, framed};
use kafka_protocol::ResponseError;
use pyralog_simulated::*;
use pyralog_tests::batch::{self, PlainRecord};
use serde_json::json;
use std::fs;

const PROGRAM: &str = "
(deftrigger copy :on :source :on-fault :skip [r] (append-record :orders {:value (:value r)}))
(defproc put [text] (append-record :orders {:value (! (hex->bytes text))}) (ok 1))
";
const REQUIRED: (&str, &str) = ("pyralog.schema.required", "true");

/// The numbers are those in the attributes of a batch.
#[derive(Clone, Copy)]
enum BatchCodec {
    Plain = 0,
    Gzip = 1,
    Zstd = 4,
}

impl BatchCodec {
    fn batch_of(self, value: Option<Vec<u8>>) -> Vec<u8> {
        let plain = batch::encode(&[PlainRecord { timestamp: now_ms(), key: None, value }]);
        let payload = &plain[batch::HEADER_BYTES..];
        let payload = match self {
            BatchCodec::Plain => payload.to_vec(),
            BatchCodec::Gzip => stored_gzip(payload),
            BatchCodec::Zstd => zstd::encode_all(payload, 1).unwrap(),
        };
        batch::assemble(self as i16, 1, (now_ms(), now_ms()), &payload)
    }
}

/// A gzip stream with one block that is not compressed.
fn stored_gzip(bytes: &[u8]) -> Vec<u8> {
    const HEADER: [u8; 11] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff, 1];
    const CRC32_POLYNOMIAL: u32 = 0xedb8_8320;
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * CRC32_POLYNOMIAL);
    let crc = !bytes.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift));
    let length = u16::try_from(bytes.len()).unwrap();
    let lengths = [length, !length].map(u16::to_le_bytes);
    let trailer = [crc, length.into()].map(u32::to_le_bytes);
    [&HEADER, lengths.as_flattened(), bytes, trailer.as_flattened()].concat()
}

#[test]
fn a_log_refuses_other_values() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        cluster.log("orders").create_with(&[REQUIRED], json!({ "partitions": 3 }));
        let (mut producer, invalid) =
            (cluster.producer(), Some(ResponseError::InvalidRecord.code()));
        assert_eq!(producer.send_values("orders", 0, [framed(1, 1)]).err(), invalid);
        let (other, mut own) = (cluster.register("other-value", "other"), 0);
        for (partition, codec) in (0..).zip([BatchCodec::Plain, BatchCodec::Zstd, BatchCodec::Gzip])
        {
            own = cluster.register("orders-value", &format!("field{partition}"));
            for (value, error) in [
                (Some([framed(own, 1), vec![0; 500]].concat()), None),
                (Some(b"{}".repeat(250)), invalid),
                (None, None),
                (Some(framed(other, 1)), invalid),
                (Some(framed(own, 2)), None),
            ] {
                let sent = producer.send_batch("orders", partition, codec.batch_of(value), 1);
                assert_eq!(sent.err(), error);
            }
            let body = json!({ "value": "{}", "partition": partition });
            let response = cluster.request("POST", "/v1/logs/orders/records", body);
            assert_eq!(response.error_code(), Some("schema-required"));
            let message = response.error().unwrap()["message"].text();
            assert!(message.contains("subject 'orders-value'"), "{message}");
        }
        assert_eq!(cluster.sql("SELECT count(*), count(_value) FROM orders"), ["9,6"]);

        // This value has no framing, although it looks so.
        let fields = ["a", "b", "c", "d", "e"].map(|name| json!({ "name": name, "type": "int" }));
        let five = json!({ "type": "record", "name": "R", "fields": fields }).to_string();
        let id = cluster.try_register("bare-value", &five).id().to_string();
        cluster.log("bare").create(&[REQUIRED, ("pyralog.schema.id", &id)]);
        cluster.produce("bare", [[0, 2, 2, 2, 2]]);

        cluster.log("source").create(&[]);
        let program = new_folder("programs").join("p.ba");
        fs::write(&program, PROGRAM).unwrap();
        cluster.run(&["batuta", "deploy", program.to_str().unwrap()]);
        cluster.produce("source", [b"{}".to_vec(), framed(other, 1), framed(own, 3)]);
        for number in 0..6 {
            let value = framed(cluster.register("orders-value", &format!("new{number}")), 1);
            let hex = String::from_iter(value.iter().map(|byte| format!("{byte:02x}")));
            cluster.run(&["batuta", "call", "p", "put", &format!("\"{hex}\"")]);
        }
        let count = || cluster.sql("SELECT count(*) FROM orders");
        eventually("the outputs", count, |rows| *rows == ["16"]);
        assert_eq!(cluster.sql("SELECT count(*) FROM \"source.dead\""), ["2"]);
    });
}
