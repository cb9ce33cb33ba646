//! Replays `tests/vectors/envelopes.json`, and checks what no vector can show.

use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ferry_api::routes;
use serde_json::{Value, json};

use super::encoding::{envelope, nonces};
use super::*;
use crate::call::{Call, Retry};
use crate::tasks::{App, BoxError};
use crate::{ClientBuilder, client};

static VECTORS: LazyLock<Value> = LazyLock::new(|| {
    let text = include_str!("../../../../tests/vectors/envelopes.json");
    serde_json::from_str(text).expect("the vectors are JSON")
});

#[derive(Default)]
struct Memory(Mutex<BTreeMap<String, Vec<u8>>>);

impl ValueStore for Memory {
    fn keeps(&self) -> Option<Duration> {
        None
    }

    async fn put(&self, name: &str, data: Vec<u8>) -> Result<(), BoxError> {
        self.0.lock().expect("no panic").insert(name.into(), data);
        Ok(())
    }

    async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BoxError> {
        Ok(self.0.lock().expect("no panic").get(name).cloned())
    }
}

fn list(name: &str) -> impl Iterator<Item = &'static Value> + use<> {
    VECTORS[name].as_array().expect("a list").iter()
}

fn entries(name: &str) -> impl Iterator<Item = (&'static String, &'static str)> + use<> {
    VECTORS[name].as_object().expect("an object").iter().map(|(name, it)| (name, text(it)))
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

fn builder() -> ClientBuilder {
    Client::builder().server("http://127.0.0.1:9")
}

fn sealing() -> Client {
    let keys: Vec<_> = list("keys").map(text).collect();
    let bytes = |it| BASE64_URL_SAFE_NO_PAD.decode(it).expect("base64");
    let store = entries("store").map(|(name, it)| (name.clone(), bytes(it))).collect();
    let builder = builder().sealing_keys(keys.join("\n").parse().expect("they are keys"));
    builder.store(Memory(Mutex::new(store))).build().expect("the settings are valid")
}

/// Returns the target, the idempotency key and the body that a node would get.
async fn sent(client: &Client, target: &str, body: Option<&str>) -> Result<[String; 3], Error> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let pairs = query.split('&').filter_map(|it| it.split_once('='));
    let mut call = Call {
        path: path.into(),
        query: pairs.map(|(name, it)| (name.into(), it.into())).collect(),
        body: body.map(|it| RawValue::from_string(it.into()).expect("JSON")),
        retry: Retry::WithKey("k".parse::<ferry_types::IdempotencyKey>().expect("a key").into()),
        ..client.call(routes::ENQUEUE, None)
    };
    client.encode(&mut call).await?;
    let query: Vec<_> = call.query.iter().map(|(name, it)| format!("{name}={it}")).collect();
    let target = format!("{}?{}", call.path, query.join("&")).trim_end_matches('?').into();
    let (key, body) = call.encoded("k");
    Ok([target, key.into(), body.map_or("null".into(), |it| it.get().into())])
}

#[tokio::test]
async fn values_are_sealed_and_opened_as_the_vectors_say() {
    let codec = sealing().codec;
    let keys: Vec<_> = codec.keys().iter().flatten().collect();
    assert!(keys.iter().map(|it| it.id.as_str()).eq(list("ids").map(text)));
    let mut nonces = nonces(text(&VECTORS["seed"]));
    for value in list("values") {
        let key = keys[value["key"].as_u64().expect("an index") as usize];
        let sealed = envelope(Some(key), nonces(), text(&value["json"]), None);
        assert_eq!(sealed, Some(json!({"$ferry:value": value["text"]}).to_string()));
    }
    for value in list("values").chain(list("opens")) {
        let (opened, _) = codec.open_value(text(&value["text"]), true).await.expect("it opens");
        assert_eq!(opened.get(), value["json"]);
    }
    for (name, text) in entries("damaged") {
        assert!(codec.open_value(text, true).await.is_err_and(|it| it.is_damaged()), "{name}");
    }
    for (name, text) in entries("unavailable") {
        assert!(codec.open_value(text, true).await.is_err_and(|it| it.is_unavailable()), "{name}");
    }
    for (name, blinded) in entries("blinded") {
        assert_eq!(keys[0].blind(name), blinded);
    }
}

#[tokio::test]
async fn requests_get_the_prefix_as_the_vectors_say() {
    let client = builder().prefix(text(&VECTORS["prefix"])).build().expect("a valid prefix");
    for request in list("requests") {
        let body = request.get("body").map(Value::to_string);
        let sent = sent(&client, text(&request["path"]), body.as_deref()).await;
        let [target, key, body] = sent.expect("the request is valid");
        assert_eq!((target.as_str(), key.as_str()), (text(&request["sent_path"]), "pr-42.k"));
        assert_eq!(body.parse::<Value>().expect("JSON"), request["sent_body"]);
    }
    assert!(builder().prefix("pr.42").build().is_err());
}

#[tokio::test]
async fn a_round_trip_hides_each_value_and_changes_no_byte() {
    let value = r#"{"z": 1.10, "secret": [1e400, 9007199254740993], "a": {"error": "x"}}"#;
    let large = client::json(&"secret".repeat(20_000));
    let body = format!(
        r#"{{"payload":{value},"result":{large},"error":"secret\nline","labels":{{"payload":"a"}},
        "report":{{"progress":{value},"log":["secret","two"],"steps":[{{"error":"secret"}}]}},
        "records":[{{"name":"a","value":{value}}},{{"kind":"failure","value":{{"message":"secret"}}}},
        {{"kind":"result","name":"$ferry:order","value":[7]}}]}}"#
    );
    let client = sealing();
    let [_, _, sealed] = sent(&client, "/v1/x", Some(&body)).await.expect("it is valid");
    assert!(!sealed.contains("secret") && sealed.len() < 2_000, "{sealed}");
    assert!(sealed.contains(r#""value":[7]"#) && sealed.contains(r#"{"payload":"a"}"#));
    assert_eq!(sent(&client, "/v1/x", Some(&body)).await.expect("it is valid")[2], sealed);

    let whole = |client: Client| client.opening(Opening::Whole);
    let opened = whole(client.clone()).decode(sealed.as_bytes()).await.expect("all values open");
    assert_eq!(opened, Some(body));
    let inline = client.decode(sealed.as_bytes()).await.expect("it never fails");
    assert!(inline.is_some_and(|it| it.contains("ref1.") && !it.contains("siv1.")));
    let keyless = whole(builder().build().expect("it is valid"));
    assert!(keyless.decode(sealed.as_bytes()).await.is_err_and(|it| it.is_unavailable()));
    let passing = client.passing_envelopes(false);
    assert_eq!(sent(&passing, "/v1/x", Some(&sealed)).await.expect("it is valid")[2], sealed);
    assert_eq!(whole(passing).decode(sealed.as_bytes()).await.expect("it never fails"), None);

    assert!(sent(&client, "/v1/x", Some(r#"{"payload_base64":"AA=="}"#)).await.is_err());
}

#[test]
fn no_error_and_no_debug_output_shows_a_key() {
    let key = text(&VECTORS["keys"][0]);
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    let read = |text: &str| {
        std::fs::write(&file, text).expect("it can be written");
        SealingKeys::read(&file)
    };
    for (wrong, reason) in
        [("\r\n", "no sealing key"), ("hunter2", "key 1 is"), (&key[..40], "key 1 is")]
    {
        let error = read(wrong).expect_err("it has no key").to_string();
        assert!(error.contains(reason) && !error.contains(wrong), "{error}");
    }
    assert!(!SealingKeys::read(key).expect_err("it is no file").to_string().contains(key));
    let keys = read(&format!("\u{feff}{key}\r\n\r\nplain\r\n")).expect("it has keys");
    assert_eq!(
        format!("{keys:?}"),
        r#"SealingKeys([Some(Key { id: "0f58fe0b", cipher: AesGcmSiv { .. }, naming: Key { algorithm: SHA256 } }), None])"#
    );
}

#[test]
fn an_application_adds_its_settings_to_those_of_its_client() {
    let app = App::builder("q", ()).client(sealing()).prefix("p").build().expect("it is valid");
    let codec = &app.client().expect("it is no capture").codec;
    assert_eq!((codec.keys().len(), codec.store.is_some(), codec.prefix()), (2, true, "p."));
}
