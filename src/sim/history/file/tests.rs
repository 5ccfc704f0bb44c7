use kvsim_core::types::Duration;
use proptest::prelude::*;

use super::*;
use crate::history::judge;

fn operations(text: &str) -> Vec<RecordedOp> {
    read(text, &mut |_| ()).unwrap().operations
}

fn value(text: &str) -> Option<Value> {
    Some(text.as_bytes().into())
}

const EDN: &str = r#"{:process 0, :type :invoke, :f :write, :key "a", :value 1, :time 1000}
{:process 1, :type :invoke, :f :read, :key "a", :value nil, :time 2000}
{:process :nemesis, :type :info, :f :start, :value [:isolated {"n1" #{"n2"}}]}
#jepsen.history.Op{:process 1, :type :ok, :f :read, :key "a", :value 1, :time 3000, :index 3}
{:process 0, :type :info, :f :write, :key "a", :value 1, :time 4000, :error [:timeout "a ] b"]}
{:process 1, :type :invoke, :f :cas, :key "b", :value [nil "x"], :time 5000}
{:process 1, :type :fail, :f :cas, :key "b", :value [nil "x"], :time 6000}
{:process 1, :type :invoke, :f :delete, :key "b", :time 7000}
"#;

const JSON: &str = r#"{"process": 0, "type": "invoke", "f": "write", "key": "a", "value": 1, "time": 1000}
{"process": 1, "type": "invoke", "f": "read", "key": "a", "value": null, "time": 2000}
{"process": "nemesis", "type": "info", "f": "start"}
{"process": 1, "type": "ok", "f": "read", "key": "a", "value": 1, "time": 3000, "index": 3}
{"process": 0, "type": "info", "f": "write", "key": "a", "value": 1, "time": 4000}
{"process": 1, "type": "invoke", "f": "cas", "key": "b", "value": [null, "x"], "time": 5000}
{"process": 1, "type": "fail", "f": "cas", "key": "b", "value": [null, "x"], "time": 6000}
{"process": 1, "type": "invoke", "f": "delete", "key": "b", "time": 7000}
"#;

fn json_array() -> String {
    format!("[{}]", JSON.trim_end().replace('\n', ",\n"))
}

#[test]
fn events_become_operations() {
    let operation = |client, key, action, outcome, start, end, line| {
        let moment = |tick| Moment { tick, time: Some(Time(tick)) };
        RecordedOp {
            client,
            node: None,
            key: value(key),
            action,
            outcome,
            start: moment(start),
            end: moment(end),
            line,
        }
    };
    let expected = [
        operation(0, "a", Action::Write(value("1")), OpStatus::Indeterminate, 1, 4, 1),
        operation(1, "a", Action::Read(value("1")), OpStatus::Ok, 2, 3, 2),
        operation(1, "b", Action::CompareAndSet { expected: None, new: value("x") }, OpStatus::Failed, 5, 6, 6),
        operation(1, "b", Action::Write(None), OpStatus::Indeterminate, 7, 7, 8),
    ];
    let windows = format!("\u{feff}{}\r\n", JSON.replace('\n', "\r\n"));
    for text in [EDN, &format!("[{EDN}]"), &format!("({EDN} ; a comment )\n)"), JSON, &windows, &json_array()] {
        assert_eq!(operations(text), expected, "{text}");
    }
}

#[test]
fn pairs_hold_independent_keys() {
    let keys_and_actions = |text| Vec::from_iter(operations(text).into_iter().map(|it| (it.key, it.action)));
    let keyed = "{:process 0 :type :invoke :f :cas :value [7 [1 2]]}
                 {:process 1 :type :invoke :f :read :value [8 nil]} {:process 1 :type :ok :f :read :value [8 3]}";
    let cas = Action::CompareAndSet { expected: value("1"), new: value("2") };
    assert_eq!(keys_and_actions(keyed), [(value("7"), cas.clone()), (value("8"), Action::Read(value("3")))]);

    // These pairs hold no key.
    assert_eq!(keys_and_actions("{:process 0 :type :invoke :f :cas :value [1 2]}"), [(None, cas)]);
    let listed = r#"{:process 0 :type :invoke :f :write :key 7 :value ["a b" "c"]}"#;
    assert_eq!(keys_and_actions(listed), [(value("7"), Action::Write(value(r#"["a b" c]"#)))]);
}

/// In the order of the lines, the read would come before the write.
#[test]
fn times_order_joined_logs() {
    let history = operations(
        "{:process 0 :type :invoke :f :read :time 30} {:process 0 :type :ok :f :read :value 1 :time 40}
         {:process 1 :type :invoke :f :write :value 1 :time 0} {:process 1 :type :ok :f :write :time 20}",
    );
    assert_eq!(judge(&history, &mut |_| ()).is_linearizable(), Some(true));
}

#[test]
fn unanswered_client_waits_until_end() {
    let history = operations(
        "{:process 0 :type :invoke :f :write :value 1 :time 1000}
         {:process 1 :type :invoke :f :read :time 2000} {:process 1 :type :ok :f :read :value nil :time 9000}",
    );
    assert_eq!(judge(&history, &mut |_| ()).write_outage.map(|outage| outage.length), Some(Duration::from_micros(8)));
}

#[test]
fn errors_name_their_line() {
    let invoke = "{:process 0 :type :invoke :f :read :time 5}";
    let texts = [
        String::new(),
        "hello".to_owned(),
        format!("[{invoke}\n"),
        format!("[{invoke}]\n{invoke}"),
        format!("; one\n{invoke}\n{{:process 0\n:type \"ok}}\n"),
        format!("{invoke}\n{invoke}"),
        format!("{invoke}\n{{:process 1 :type :ok :f :read :time 6}}"),
        format!("{invoke}\n{{:process 0 :type :ok :f :write :time 6}}"),
        format!("{invoke}\n{{:process 0 :type :ok :f :read :time 4}}"),
        format!("{invoke}\n{{:process 0 :type :ok :f :read}}"),
        format!("{invoke}\n{{:process 0 :type :done :f :read}}"),
        "{:process 0 :type :invoke :f :txn :value [[:append 1 2]]}".to_owned(),
        "{:process 0 :type :invoke :f :cas :value 1}".to_owned(),
        "{:process 0 :type :invoke :f :read :value [1 nil]}\n{:process 0 :type :ok :f :read :value [2 1]}".to_owned(),
        r#"{"process": "ann", "type": "invoke", "f": "read"}"#.to_owned(),
        r#"{"process": 0, "type": "invoke", "f": "read", "time": 1.5}"#.to_owned(),
        "\n{\"process\": 0,".to_owned(),
        r#"{"kind": "send"}"#.to_owned(),
        "{'process': 0}".to_owned(),
        r#"{"process": 0, "type": "invoke", "f": "write", "value": [18446744073709551616]}"#.to_owned(),
        "{:process 0 :type :invoke :f :write :val 1}".to_owned(),
        format!("{invoke}\n{{:process 0 :type :ok :f :read :result 1 :time 6}}"),
        format!("{invoke}\n{{:process 0 :type :ok :f :read :key 1 :value 1 :time 6}}"),
        format!("{invoke}\n{{:process 1 :type :invoke :f :read :key 1 :time 6}}"),
        "{:process 0 :type :invoke :f :cas :value [1 2]}\n{:process 0 :type :ok :f :cas :value false}".to_owned(),
        "{:process 0 :type :invoke :f :write :value [1 2]}\n{:process 1 :type :invoke :f :read :value nil}".to_owned(),
    ];
    let errors = texts.map(|text| read(&text, &mut |_| ()).unwrap_err().to_string());
    insta::assert_snapshot!(errors.join("\n"), @"
    line 1: the file is empty
    line 1: expected a map, such as {:process 0, ..}
    line 2: the list of events is not closed
    line 2: text follows the list of events
    line 3: cannot read the EDN event that begins here: it is incomplete, or has unknown syntax
    line 2: process 0 begins an operation before that of line 1 has ended
    line 2: process 1 has no operation to end
    line 2: the field 'f' differs from that of line 1, where this operation began
    line 2: the time is before that of line 1, where this operation began
    line 2: either all client events must have a time, or none
    line 2: the field 'type' must be one of invoke, ok, fail, info, not 'done' (a timeout is info)
    line 1: the field 'f' must be one of read, write, delete, cas, incr, initial, not 'txn'
    line 1: the field 'value' must be a pair of an old and a new value, not '1'
    line 2: the field 'value' must be a pair of its key and a value, not '[2 1]'
    line 1: the field 'process' must be a client number, not 'ann'
    line 1: the field 'time' must be a whole number of nanoseconds, not '1.5'
    line 2: invalid JSON at column 14
    line 1: the field 'process' is missing
    line 1: invalid JSON at column 2
    line 1: cannot read the field 'value': a number has more than 64 bits, so it must be written as a string
    line 1: the field 'value' is missing
    line 2: the field 'value' is missing
    line 2: the field 'key' differs from that of line 1, where this operation began
    line 2: either all operations must have a key, or none
    line 2: the field 'value' differs from that of line 1, where this operation began
    line 2: the field 'value' must be a pair of a key and a value, as on line 1, not 'nil'
    ");
}

#[test]
fn deep_nesting_does_not_overflow_stack() {
    let deep = "[".repeat(100_000) + &"]".repeat(100_000);
    let edn = |field| read(&format!("{{:process 0 :type :invoke :f :read {field} {deep}}}"), &mut |_| ());
    assert_eq!(edn(":value").unwrap_err().problem, "cannot read the field 'value': it is nested too deeply");
    assert!(edn(":error").is_ok());
    assert!(read(&format!("{{\"value\": {deep}}}"), &mut |_| ()).is_err());
}

#[test]
fn array_errors_name_their_place() {
    let invoke = r#"{"process": 0, "type": "invoke", "f": "read"}"#;
    let texts = [
        format!("[\n{invoke},\n\n{invoke}\n]"),
        format!("[{invoke},\n{{\n  \"process\": ?}}]"),
        format!("[{invoke}, {{\"f\": 1, \"f\": 2}}]"),
        format!("[{invoke}\n {invoke}]"),
        format!("[{invoke},\n7]"),
        format!("[{invoke},\n]"),
        format!("[{invoke}]\n[{invoke}]"),
    ];
    let errors = texts.map(|text| read(&text, &mut |_| ()).unwrap_err().to_string());
    insta::assert_snapshot!(errors.join("\n"), @r#"
    line 4: process 0 begins an operation before that of line 2 has ended
    line 3: invalid JSON at column 14
    line 1: a field is repeated at column 60
    line 2: expected a comma at column 2
    line 2: expected an object, such as {"process": 0, ..}
    line 2: invalid JSON at column 1
    line 2: text follows the list of events
    "#);
}

#[test]
fn truncated_list_is_refused() {
    for text in [json_array(), format!("[{EDN}]")] {
        for length in 1..text.len() {
            assert!(read(&text[..length], &mut |_| ()).is_err(), "{}", &text[..length]);
        }
    }
}

#[test]
fn odd_edn_matters_only_where_needed() {
    let deep = "[".repeat(1_000) + &"]".repeat(1_000);
    let unreadable = ["-0.09M", "##Inf", "99999999999999999999N", r#""\u00e9 \"} \\""#, "{:a 1 :a 2}", &deep];
    let others = [
        "12N",
        "-1/3",
        r#"#inst "2020-01-01""#,
        r#"#object[java.lang.Object 0x5e9f23b4 "java.lang.Object@5e9f23b4"]"#,
        "#error {:via [{:at [clojure.core$eval invoke nil -1]}]}",
        "#<Socket Socket[addr=n1/10.0.0.1]>",
        "#{1 #{2}}",
        r#"#"[\d\"}]+""#,
        r#"[\} \" \\ \; \é \newline]"#,
        r"\}",
        "#:db{:id 1}",
        "#'jepsen.core/run!",
        "#_ #_ 1 2 3 #_ 4",
        "[1 ; }\n]",
    ];
    for odd in unreadable.iter().chain(&others) {
        let text = format!(
            "{{:error {odd} :process 0 :type :invoke :f :write :value 1 :node {odd}}}
             {{:value {odd} :time {odd} :process :nemesis :f :bump :clock-offsets {{\"n1\" {odd}}}}}
             {{:process 0 :type :info :f :write :value {odd} :exception {odd}}}"
        );
        let history = read(&text, &mut |_| ()).unwrap_or_else(|error| panic!("{odd}: {error}"));
        assert_eq!((history.operations[0].action.clone(), history.faults.len()), (Action::Write(value("1")), 1));
    }
    for odd in unreadable.iter().chain(&["1 :value 2"]) {
        let error = read(&format!("{{:process 0 :type :invoke :f :write :value {odd}}}"), &mut |_| ()).unwrap_err();
        assert!(error.problem.starts_with("cannot read the field 'value'"), "{odd}: {error}");
    }
}

#[test]
fn odd_json_matters_only_where_needed() {
    let deep = "[".repeat(1_000) + &"]".repeat(1_000);
    for odd in ["18446744073709551616", "1e999", r#""\ud800""#, &deep] {
        let nemesis = format!(r#"{{"value": {odd}, "process": "nemesis", "f": "bump"}}"#);
        let write =
            |field| format!(r#"{{"process": 0, "type": "invoke", "f": "write", "value": 1, "{field}": {odd}}}"#);
        for text in [format!("{nemesis}\n{}", write("error")), format!("[{nemesis}, {}]", write("error"))] {
            let history = read(&text, &mut |_| ()).unwrap_or_else(|error| panic!("{odd}: {error}"));
            assert_eq!((history.operations.len(), history.faults.len()), (1, 1));
        }
        assert!(read(&write("key"), &mut |_| ()).is_err(), "{odd}");
    }
}

#[test]
fn node_comes_from_either_event() {
    let history = operations(
        r#"{:process 0 :type :invoke :f :delete :node "n1"} {:process 0 :type :ok :f :delete}
           {:process 0 :type :invoke :f :delete :node "n1"} {:process 0 :type :fail :f :delete :node :n2}
           {:process 0 :type :invoke :f :delete}"#,
    );
    assert_eq!(Vec::from_iter(history.iter().map(|it| it.node.as_deref())), [Some("n1"), Some("n2"), None]);
}

/// Returns the faults of the nemesis's events, each of which is `F VALUE` and happens at the microsecond of its index.
fn faults(events: &[&str]) -> Vec<String> {
    let event = |(index, event): (usize, &&str)| {
        format!("{{:process :nemesis :type :info :time {index}000 :f :{}}}", event.replacen(' ', " :value ", 1))
    };
    let history = read(&String::from_iter(events.iter().enumerate().map(event)), &mut |_| ()).unwrap();
    let time = |moment: Moment| moment.time.unwrap().0.to_string();
    history
        .faults
        .iter()
        .map(|it| format!("{}..{} {}", time(it.from), it.to.map(time).unwrap_or_default(), it.fault))
        .collect()
}

#[test]
fn jepsen_events_become_faults() {
    let classic = ["stop", "start nil", r#"start "cut n1""#, "stop nil", r#"stop "healed""#, "start", "start"];
    assert_eq!(faults(&classic), ["1..4 fault cut n1", "5.. fault"]);

    let combined = [
        "start-partition :majority",
        "start-partition [:isolated :n1]",
        "kill :one",
        "kill :one",
        "stop-partition",
        "stop-partition :network-healed",
        "bump-clock -0.09M",
        "start :all",
        "start :all",
        "pause",
        "resume",
    ];
    let expected = ["0..5 partition majority [isolated n1]", "2..8 kill one", "6..6 bump-clock", "9..10 pause"];
    assert_eq!(faults(&combined), expected);

    assert_eq!(faults(&["isolate", "isolate", "kill", "kill", "recover", "recover"]), ["0..5 isolate", "2..5 kill"]);
    assert_eq!(faults(&["kill-db", "kill-db", "start-db", "start-db"]), ["0..3 kill-db"]);
    // Nothing here restarts a node, so the test may have left that to the system.
    assert_eq!(faults(&["kill"]), ["0..0 kill"]);
}

proptest! {
    #[test]
    fn edited_file_is_judged_or_refused(
        text in prop::sample::select(vec![EDN.to_owned(), JSON.to_owned(), json_array()]),
        edits in prop::collection::vec((any::<prop::sample::Index>(), 0..4_usize, r#"[\[\]{}()#\\";:_/^' \n0-9a-zé.-]{0,3}"#), 1..4),
    ) {
        let mut text: Vec<char> = text.chars().collect();
        for (at, removed, inserted) in edits {
            let at = at.index(text.len() - removed);
            text.splice(at..at + removed, inserted.chars());
        }
        let text = String::from_iter(text);
        match read(&text, &mut |_| ()) {
            Ok(history) => prop_assert!(judge(&history.operations, &mut |_| ()).undecided.is_empty()),
            Err(error) => prop_assert!((1..=text.split('\n').count()).contains(&error.line), "{error}"),
        }
    }
}
