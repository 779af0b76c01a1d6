//! Queries of programs, their functions in SQL, and their other effects on logs.

use super::DevNode;
use pyralog_simulated::simulate;
use pyralog_tests::programs::assert_refused;
use serde_json::json;

const PROGRAM: &str = r#"
(defudf net :: [Float -> Float] [price] (/ price 2))
(defudf is-late? :: [Int -> Bool] [minutes] (> minutes 30))
(defudf shout :: [String -> String] [text] (str/upper-case text))
(defudf half :: [Int -> Int] [n] (/ n 2))
(defudf spin :: [Int -> Int] [n] (loop [] (recur)))
(defudf clock :: [Int -> Int] [n] (now))
(defn by-key [key] (query "SELECT _offset, text(_value) AS value FROM rides WHERE text(_key) = $1" key))
(defn kinds [] (query "SELECT $1 AS n, $2 * 2 AS f, $3 AS b, $4 AS none, [1, 2] AS list, $5::TEXT AS id,
                              to_timestamp_millis($1 + 12) AS time" -5 1.25 true nil 18446744073709551615))
(defn decimals []
  (let [row (first (query "SELECT 1.50::DECIMAL(9,2) AS short, 7::DECIMAL(9,0) AS whole, '-12345678901234567890.01'::DECIMAL(30,2) AS long"))
        back (first (query "SELECT $1::TEXT AS text" (:long row)))]
    [(float? (:short row)) (float? (:whole row)) (json/write (:long row)) (:text back)]))
(defn run [sql] (query sql 1))
(defquery first-rides [n] (from :rides (where (< :_offset n)) (select :_offset) (order-by :_offset)))
(defn write [log key value] (append log {:key key :value value :headers {:by "p"}}))
(defn records [key]
  [(select-keys (get-record :rides key) [:value :headers]) (get-record :rides "none")
   (map :offset (read :rides :from 1 :limit 5))])
(defn numbers []
  [(< (scarab-id) (scarab-id)) (< (timestamp) (timestamp)) (<= 0 (random) 1)
   (- (next-counter :c) (next-counter :c)) (counter-value :none)])
"#;

#[test]
fn programs_and_sql_call_each_other() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.create_log("rides", 1);
        client.deploy("my-shop", PROGRAM);
        let call = |function: &str, arguments| client.call("my-shop", function, arguments);
        let hostile = "x' OR '1'='1";
        for (key, value) in [("a", json!("one")), (hostile, json!({"n": 2})), ("a", json!("three"))]
        {
            call("write", json!(["rides", key, value]));
        }
        assert_eq!(call("by-key", json!([hostile])), json!([{"_offset": 1, "value": "{\"n\":2}"}]));
        let kinds = call("kinds", json!([]));
        assert_eq!(
            kinds,
            json!([{"n": -5, "f": 2.5, "b": true, "none": null, "list": [1, 2], "time": 7, "id": "18446744073709551615"}])
        );
        let long = "-12345678901234567890.01";
        assert_eq!(call("decimals", json!([])), json!([true, true, long, long]));
        assert_eq!(call("first-rides", json!([2])), json!([{"_offset": 0}, {"_offset": 1}]));
        assert_eq!(
            call("records", json!(["a"])),
            json!([{"value": "three", "headers": {"by": "p"}}, null, [1, 2]])
        );
        assert_eq!(call("numbers", json!([])), json!([true, true, true, -1, 0]));
        for (function, arguments, words) in [
            ("run", json!(["SELECT $2"]), "$2 has no value"),
            ("run", json!(["SELECT 1"]), "does not use $1"),
            ("run", json!(["SELECT * FROM generate_series($1, 10001)"]), "more than 10000 rows"),
            ("run", json!(["DROP TABLE rides"]), "only reads"),
            ("by-key", json!([[1]]), "as parameters"),
            ("write", json!(["none", "k", "v"]), "no log 'none'"),
            ("write", json!(["__programs", "k", "v"]), "own logs"),
        ] {
            assert_refused(client.try_call("my-shop", function, arguments), "program-fault", words);
        }

        let rows = client.sql(
        "SELECT my_shop.net(_offset), my_shop.is_late(nullif(_offset, 1) * 20), my_shop.shout(text(_key)) \
         FROM rides ORDER BY _offset",
    );
        assert_eq!(rows, json!([[0.0, false, "A"], [0.5, null, "X' OR '1'='1"], [1.0, true, "A"]]));
        for (function, words) in [
            ("half", "half(1): the result 1/2"),
            ("spin", "100000 steps"),
            ("clock", "`now` is not allowed"),
        ] {
            let error = client
                .try_sql(&format!("SELECT my_shop.{function}(_offset) FROM rides"))
                .unwrap_err();
            assert!(error.to_string().contains(words), "{error}");
        }
        assert_refused(client.try_deploy("my_shop", "1"), "program-invalid", "SQL cannot tell");
        client.change("my-shop", "stop");
        assert!(client.try_sql("SELECT my_shop.net(1)").is_err());
        node.stop();
    });
}
