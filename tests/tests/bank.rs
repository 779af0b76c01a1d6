//! The invariant MESSAGE in real processes: 1,000 accounts pay each other while nodes are killed, paused and
//! restarted. A payment is debited, waits for a timer, is checked by an outside service, and is then credited
//! or returned.

mod judge;

use pyralog_tests::kafka::KafkaClient;
use pyralog_tests::programs::{PROGRAM_TIMEOUT, ProgramClient, eventually, success};
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::rng::{SeededRng, seed};
use pyralog_tests::service::RecordingService;
use pyralog_tests::{http, is_full_run, wait};
use rustix::process::Signal;
use serde_json::json;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

const ACCOUNTS: usize = 1_000;
const BANK: &str = r#"
(deftrigger feed :on :payments [r]
  (let [payment (assoc (! (json/read (:value r))) :id (str (:partition r) "-" (:offset r)))]
    (send (actor :account (:key r)) [:pay (assoc payment :from (:key r))])))

(defn book [account payment step balance]
  (append-record :ledger {:key account :value {:id (:id payment) :step step :balance balance :time (now)}})
  balance)

(defactor account [balance] :durable true
  (init [] 1000)
  (receive
    [:pay p] when (< balance (:cents p)) -> (book (:from p) p :refused balance)
    [:pay p] -> (do (start-timer (:id p) (:delay p) [:due p])
                    (recur (book (:from p) p :debited (- balance (:cents p)))))
    [:due p] -> (do (http/request {:url "http://SERVICE/check" :body (:id p)} [:checked p])
                    (book (:from p) p :due balance))
    [:checked p {:ok {:status 200}}] -> (do (send (actor :account (:to p)) [:credit p])
                                            (book (:from p) p :approved balance))
    [:checked p {:ok {:status 403}}] -> (recur (book (:from p) p :returned (+ balance (:cents p))))
    [:credit p] -> (recur (book (:to p) p :credited (+ balance (:cents p))))))
"#;

struct Faults {
    cluster: PyramidProcesses,
    random: SeededRng,
    /// The compactions of the processes that have ended.
    compactions: u64,
}

impl Faults {
    fn metric(&self, at: usize, name: &str) -> u64 {
        http::get(self.cluster.http(at), "/metrics").and_then(|page| page.metric(name)).unwrap_or(0)
    }

    fn pause(&mut self) {
        thread::sleep(Duration::from_millis(300 + self.random.below(2_000) as u64));
    }

    fn end(&mut self, at: usize, signal: Signal) {
        self.compactions += self.metric(at, "pyralog_compactions_total");
        self.cluster.process(at).unwrap().signal(signal).unwrap();
    }

    fn round(&mut self, number: usize) {
        let first = self.random.below(3);
        let (second, third) = ((first + 1) % 3, (first + 2) % 3);
        match number % 3 {
            0 => {
                self.end(first, Signal::KILL);
                self.pause();
                self.cluster.process(second).unwrap().signal(Signal::STOP).unwrap();
                self.pause();
                self.cluster.spawn(first).unwrap();
                (0..2).for_each(|_| self.pause());
                self.cluster.process(second).unwrap().signal(Signal::CONT).unwrap();
            }
            1 => {
                for at in [first, second, third].into_iter().take(2 + number % 2) {
                    self.end(at, Signal::KILL);
                    self.pause();
                }
                [first, second, third]
                    .into_iter()
                    .take(2 + number % 2)
                    .for_each(|at| self.cluster.spawn(at).unwrap());
            }
            _ => {
                for at in [first, second, third] {
                    self.compactions += self.metric(at, "pyralog_compactions_total");
                    self.cluster.stop_one(at).unwrap();
                    self.cluster.restart(at).unwrap();
                }
            }
        }
        (0..3).for_each(|at| self.cluster.wait_ready(at).unwrap());
        // Each fault must meet payments that are under way.
        let handled =
            || (0..3).map(|at| self.metric(at, "pyralog_actor_inbox_handled_total")).sum::<u64>();
        let wanted = handled() + 600;
        assert!(wait::holds(PROGRAM_TIMEOUT, || handled() > wanted), "{}", self.cluster.tails());
    }
}

#[test]
#[ignore = "soak: kills real processes at random"]
fn each_payment_has_each_effect_once_under_overlapping_faults() {
    let (folder, mut random) = (tempfile::tempdir().unwrap(), SeededRng::new(seed()));
    let mut outcomes = SeededRng::new(random.next_u64());
    let service = RecordingService::start(move |request| {
        let status = if request.body.ends_with('7') { 403 } else { 200 };
        ([0, 429, 503].get(outcomes.below(9)).copied().unwrap_or(status), String::new())
    });
    let service = service.unwrap();
    let host = service.address.to_string();
    let cluster = PyramidProcesses::start_with(folder.path(), 3, |_, plan| {
        plan.variable("PYRALOG_PYRAMID_OUTBOUND_HOSTS", &host)
    })
    .unwrap();
    let clients = [0, 1, 2].map(|at| ProgramClient(cluster.http(at)));
    ["payments", "ledger"].iter().for_each(|log| clients[0].create_log(log, 3));
    clients[0].deploy("bank", &BANK.replace("SERVICE", &host));
    let small_segments = json!({ "settings": { "segment.bytes": "65536" } }).to_string();
    success(http::request(clients[0].0, "PATCH", "/v1/logs/__actors", Some(small_segments)))
        .unwrap();

    let mut faults = Faults { cluster, random: SeededRng::new(random.next_u64()), compactions: 0 };
    thread::scope(|scope| {
        let (running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            let mut payer = 0;
            let mut pay = || {
                let payment = |at: usize| {
                    let (to, cents, delay) = (random.below(ACCOUNTS).to_string(), 1 + random.below(700), random.below(4_000));
                    // Two payments of one account follow each other, so their order is at stake.
                    let key = ((payer + at / 2) % ACCOUNTS).to_string();
                    json!({ "key": key, "value": json!({ "to": to, "cents": cents, "delay": delay }).to_string() })
                };
                let payments: Vec<_> = (0..10).map(payment).collect();
                // The judge reads which payments the log has.
                payer += 5 * usize::from(clients[random.below(3)].produce("payments", payments).is_ok());
                payer >= ACCOUNTS
            };
            while ended.recv_timeout(Duration::from_millis(200)) == Err(RecvTimeoutError::Timeout) {
                pay();
            }
            assert!(wait::holds(PROGRAM_TIMEOUT, pay), "not all accounts have paid");
        });
        (0..if is_full_run() { 30 } else { 3 }).for_each(|round| faults.round(round));
        drop(running);
    });
    let verdict =
        || judge::check(&mut KafkaClient::connect(faults.cluster.kafka(0))?, &service.requests());
    let payments =
        eventually(|| verdict().inspect_err(|_| thread::sleep(Duration::from_secs(1))).ok());
    let payments = payments.unwrap_or_else(|| verdict().unwrap());
    let compactions = faults.compactions
        + (0..3).map(|at| faults.metric(at, "pyralog_compactions_total")).sum::<u64>();
    println!(
        "{payments} payments, {} requests, {compactions} compactions",
        service.requests().len()
    );
    assert!(compactions >= 50, "only {compactions} compactions");
}
