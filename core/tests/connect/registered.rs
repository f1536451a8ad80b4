//! Connector classes that are defined outside the crate, through the public traits.

use serde_json::{Value as Json, json};
use tidelog_config::providers::ProviderValues;
use tidelog_connect::builtin::connector::{Connector, ConnectorTask, TaskIdentity};
use tidelog_connect::builtin::{Builtin, ConnectorClass, ConnectorIo, Next};
use tidelog_connect::{ConnectorConfig, Finding, RestRequest, Settings, WorkerConfig, WorkerEffect};
use tidelog_spi::connector::Descriptor;
use tidelog_spi::contract::{FromConnector, ToConnector};
use tidelog_spi::definition::{Importance, Key, Type};

use crate::support::worker::World;

const KEYS: [Key; 2] = [
    Key::new("file", Type::String, Importance::High, "A file.").required(),
    Key::new("pin", Type::Password, Importance::High, "A secret whose name does not suggest one."),
];
const SOURCE: Descriptor = Descriptor::source("example.IdleSource", &KEYS).with_aliases(&["com.acme.LazyConnector"]);

#[derive(Debug)]
struct IdleClass(&'static Descriptor);

impl ConnectorClass for IdleClass {
    fn descriptor(&self) -> &'static Descriptor {
        self.0
    }

    fn version(&self) -> &str {
        "7.1.0"
    }

    fn configure(&self, settings: &Settings) -> Result<Builtin, String> {
        Ok(idle(settings.get("file").unwrap_or_default()))
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Idle {
    file: String,
    task: Option<TaskIdentity>,
}

fn idle(file: &str) -> Builtin {
    Builtin::new(Idle { file: file.to_owned(), task: None })
}

impl Connector for Idle {
    fn descriptor(&self) -> &'static Descriptor {
        &SOURCE
    }

    fn version(&self) -> &'static str {
        "7.1.0"
    }

    fn tasks(&self, max: u32) -> u32 {
        max
    }

    fn for_task(&self, task: TaskIdentity) -> Option<Builtin> {
        Some(Builtin::new(Self { task: Some(task), ..self.clone() }))
    }

    fn start(&self) -> Box<dyn ConnectorTask> {
        Box::new(self.clone())
    }

    fn file(&self) -> Option<&str> {
        Some(&self.file)
    }
}

impl ConnectorTask for Idle {
    fn step(&mut self, _: &mut dyn ConnectorIo, _: Vec<ToConnector>, _: &mut Vec<FromConnector>) -> Next {
        Next::Listen
    }
}

fn worker_config() -> WorkerConfig {
    let (mut config, _) = WorkerConfig::read(&Settings::default()).expect("a worker");
    config.registry_mut().register(IdleClass(&SOURCE)).expect("a free name");
    config
}

fn settings(class: &str) -> Settings {
    Settings::read(&format!("name=a\nconnector.class={class}\nfile=f")).expect("settings")
}

#[test]
fn registered_source_is_a_source_and_is_compared_by_its_configuration() {
    let source = idle("a");
    assert_eq!((source.is_sink(), source.file()), (false, Some("a")));
    assert_eq!(source, idle("a"));
    assert_ne!(source, idle("b"));
}

#[test]
fn registered_class_is_found_by_its_name_its_alias_and_their_simple_names() {
    let config = worker_config();
    for class in ["example.IdleSource", "idlesource", "com.acme.LazyConnector", "Lazy"] {
        assert_eq!(config.read_connector(&settings(class)).map(|(read, _)| read.builtin), Ok(idle("f")), "{class}");
    }
    let other_package = config.read_connector(&settings("other.IdleSource")).expect_err("another class");
    assert!(other_package.ends_with("did you mean example.IdleSource?"), "{other_package}");
    assert!(ConnectorConfig::read(&settings("IdleSource"), &config.providers).is_err());
    let classes: Vec<&str> = config.registry().classes().collect();
    assert!(classes.len() > 1 && classes.last() == Some(&"example.IdleSource"), "{classes:?}");
}

#[test]
fn names_of_other_classes_cannot_be_registered() {
    const BUILT_IN: Descriptor = Descriptor::sink("a.B", &[]).with_aliases(&["FileStreamSink"]);
    const ALIAS: Descriptor = Descriptor::sink("com.acme.LazyConnector", &[]);
    let mut config = worker_config();
    for (taken, owner) in [(&SOURCE, "IdleSource"), (&ALIAS, "IdleSource"), (&BUILT_IN, "FileStreamSinkConnector")] {
        let error = config.registry_mut().register(IdleClass(taken)).expect_err("a taken name").to_string();
        assert!(error.ends_with(owner), "{error}");
    }
    assert_eq!(config, worker_config());
}

#[test]
fn simple_name_of_two_classes_is_ambiguous() {
    const TWIN: Descriptor = Descriptor::source("twin.IdleSource", &[]);
    let mut config = worker_config();
    config.registry_mut().register(IdleClass(&TWIN)).expect("a free name");
    let error = config.read_connector(&settings("IdleSource")).expect_err("two classes");
    assert!(error.ends_with("use one of example.IdleSource, twin.IdleSource"), "{error}");
    assert_eq!(config.registry().descriptor("twin.IdleSource"), Some(&TWIN));
}

#[test]
fn unknown_class_gets_the_hint_for_its_kind() {
    let mut world = World::with_config(&worker_config());
    for (class, hint) in
        [("io.debezium.connector.mysql.MySqlConnector", "docs/connect/plugins.md"), ("Ftp", "plugin install")]
    {
        let response = world.ask("PUT", "/connectors/a/config", &json!({ "connector.class": class }));
        let message = response.body.expect("a body")["message"].to_string();
        assert!(response.code == 400 && message.contains(hint) && message.contains("example.IdleSource"), "{message}");
    }
}

#[test]
fn rest_api_describes_and_validates_a_registered_class() {
    let mut world = World::with_config(&worker_config());
    let mut body = |method, path, body: Json| world.ask(method, path, &body).body.expect("a body");
    let listed = json!({ "class": "example.IdleSource", "type": "source", "version": "7.1.0" });
    assert!(body("GET", "/connector-plugins", Json::Null).as_array().expect("classes").contains(&listed));
    let keys = body("GET", "/connector-plugins/IdleSource/config", Json::Null);
    assert_eq!(keys.as_array().and_then(|keys| keys.last()).map(|key| &key["type"]), Some(&json!("PASSWORD")));
    let config = json!({ "name": "a", "connector.class": "Lazy", "pin": "hush" });
    let validated = body("PUT", "/connector-plugins/IdleSource/config/validate", config);
    assert_eq!(validated["error_count"], 1);
    let validated = validated.to_string();
    assert!(validated.contains("file is missing") && !validated.contains("hush"), "{validated}");
}

#[test]
fn registered_connector_runs_with_task_identities_its_version_and_hidden_passwords() {
    let mut world = World::with_config(&worker_config());
    let config = json!({ "connector.class": "IdleSource", "file": "f", "pin": "hush", "tasks.max": 2 });
    let shown = world.ask("PUT", "/connectors/a/config", &config).body.expect("a body")["config"].clone();
    assert_eq!((&shown["pin"], &shown["file"]), (&json!("[hidden]"), &json!("f")));
    let started = world.effects.iter().filter_map(|effect| match effect {
        WorkerEffect::Start(spec) => spec.builtin.downcast_ref::<Idle>()?.task.map(|task| (task.index, task.count)),
        _ => None,
    });
    assert_eq!(started.collect::<Vec<_>>(), [(0, 2), (1, 2)]);

    assert_eq!(world.ask("PUT", "/connectors/a/config", &shown).code, 200);
    assert!(!world.effects.iter().any(|effect| matches!(effect, WorkerEffect::Task(..))), "nothing has changed");
    let status = world.ask("GET", "/connectors/a/status", &Json::Null).body.expect("a body");
    assert_eq!([&status["connector"]["version"], &status["tasks"][1]["version"]], ["7.1.0"; 2]);
}

fn request(method: &str, path: &str, body: &Json) -> RestRequest {
    RestRequest {
        method: method.to_owned(),
        path: path.to_owned(),
        query: String::new(),
        body: body.to_string().into(),
    }
}

/// A worker with the connector `a`.
fn with_connector() -> (World, Json) {
    let mut world = World::with_config(&worker_config());
    let config = json!({ "name": "a", "connector.class": "IdleSource", "file": "f", "pin": "hush" });
    let shown = world.ask("PUT", "/connectors/a/config", &config).body.expect("a body")["config"].clone();
    (world, shown)
}

#[test]
fn external_check_is_needed_only_for_a_change_that_the_class_accepts() {
    let (world, stored) = with_connector();
    let checked = |method, path, body: Json| {
        let check = world.worker.external_check(&request(method, path, &body), &ProviderValues::new())?;
        check.connector().file().map(str::to_owned)
    };
    let new = json!({ "connector.class": "IdleSource", "file": "g" });
    assert_eq!(checked("PUT", "/connectors/b/config", new.clone()).as_deref(), Some("g"));
    assert_eq!(checked("POST", "/connectors", json!({ "name": "b", "config": new })).as_deref(), Some("g"));
    assert_eq!(checked("PATCH", "/connectors/a/config", json!({ "pin": null })).as_deref(), Some("f"));
    assert_eq!(checked("PUT", "/connector-plugins/Lazy/config/validate", stored.clone()).as_deref(), Some("f"));

    assert_eq!(checked("PUT", "/connectors/a/config", stored), None, "it changes nothing");
    assert_eq!(checked("POST", "/connectors", json!({ "name": "a", "config": new })), None, "the name is taken");
    assert_eq!(checked("PATCH", "/connectors/a/config", json!({ "file": null })), None, "a required key is missing");
    let built_in = json!({ "connector.class": "FileStreamSink", "file": "g", "topics": "t" });
    assert_eq!(checked("PUT", "/connectors/b/config", built_in).as_deref(), Some("g"));
}

#[test]
fn invalid_settings_reject_a_change_and_are_listed_in_a_validation() {
    let (mut world, stored) = with_connector();
    let finding = Finding::Settings(vec![("file".into(), "must exist".into()), ("other".into(), "is odd".into())]);
    let change = request("PATCH", "/connectors/a/config", &json!({ "file": "g" }));
    let check = world.worker.external_check(&change, &ProviderValues::new()).expect("a check");
    let rejection = check.admit(change.clone(), &finding).expect_err("invalid settings");
    assert_eq!(rejection.code, 400);
    assert_eq!(rejection.body.expect("a body")["message"], "connector a: file: must exist; other: is odd");
    assert_eq!(check.admit(change, &Finding::Failed("crashed".into())).map_err(|it| it.code), Err(500));

    let validation = request("PUT", "/connector-plugins/Lazy/config/validate", &stored);
    let check = world.worker.external_check(&validation, &ProviderValues::new()).expect("a check");
    assert_eq!(check.admit(validation.clone(), &finding), Ok(validation.clone()));
    let mut response = world.ask("PUT", &validation.path, &stored);
    check.amend(&mut response, &finding);
    let body = response.body.expect("a body");
    let values = body["configs"].as_array().expect("configs").iter().map(|config| &config["value"]);
    let errors: Vec<Json> =
        values.filter(|it| it["errors"] != json!([])).map(|it| json!([it["name"], it["errors"]])).collect();
    assert_eq!(errors, [json!(["connector.class", ["other: is odd"]]), json!(["file", ["file: must exist"]])]);
    assert_eq!(body["error_count"], 2);
}

#[test]
fn findings_join_the_mistakes_that_the_worker_finds() {
    let (world, _) = with_connector();
    let change = request("PATCH", "/connectors/a/config", &json!({ "file": "g", "tasks.max": 0 }));
    let check = world.worker.external_check(&change, &ProviderValues::new()).expect("a check");
    let finding = [("tasks.max", "is odd"), ("file", "file=g must exist")].map(|(key, why)| (key.into(), why.into()));
    let rejection = check.admit(change.clone(), &Finding::Settings(finding.into())).expect_err("invalid settings");
    let expected = "connector a: tasks.max=0 is invalid: must be an integer between 1 and 1000; file=g must exist";
    assert_eq!(rejection.body.expect("a body")["message"], expected);
    assert_eq!(check.admit(change.clone(), &Finding::Failed("crashed".into())), Ok(change), "the worker rejects it");
}

#[test]
fn checked_offsets_replace_the_submitted_ones_and_resets_stay() {
    let (world, _) = with_connector();
    let reset = json!({ "partition": { "p": 1 }, "offset": null });
    let offsets = |offset: Json| json!({ "offsets": [reset, { "partition": { "p": 2 }, "offset": offset }] });
    let submitted = request("PATCH", "/connectors/a/offsets", &offsets(json!({ "at": "7" })));
    let check = world.worker.external_check(&submitted, &ProviderValues::new()).expect("a check");
    assert_eq!(json!(check.offsets()), json!([[{ "p": 2 }, { "at": "7" }]]));
    let admitted = check.admit(submitted, &Finding::Offsets(vec![[("at".to_owned(), json!(7))].into()]));
    assert_eq!(admitted, Ok(request("PATCH", "/connectors/a/offsets", &offsets(json!({ "at": 7 })))));
}
