//! The validation of settings, and the credentials that each client gets.

use tidelog_client::Config;
use tidelog_mirror::MirrorTask;

use crate::process::connector;

#[test]
fn invalid_settings_are_refused_by_name() {
    let settings = [
        "value.converter=JsonConverter",
        "key.converter=StringConverter",
        "replication.policy.class=com.example.IdentityReplicationPolicy",
        "topic.filter.class=com.example.Filter",
        "topics=(",
        "topic=orders",
        "topic.exclude=secrets",
        "topics.blacklist=(",
        "source.cluster.alias=a/b",
        "source.cluster.bootstrap.servers=",
        "target.cluster.bootstrap.servers=host",
        "replication.factor=0",
        "offset.lag.max=-1",
        "offset-syncs.topic.location=elsewhere",
        "source.consumer.auto.offset.reset=none",
        "consumer.interceptor.classes=com.example.Decrypt",
        "source.cluster.sasl.oauthbearer.token.endpoint.url=file:token",
    ];
    let together = connector("Source", &settings.join(" ")).expect_err("all are invalid");
    for setting in settings {
        let why = connector("Source", setting).expect_err(setting);
        assert!(why.contains(setting.split('=').next().unwrap()), "{why}");
        assert!(together.contains(why.split_once(": ").unwrap().1), "{together} lacks {why}");
    }
}

#[test]
fn only_misspelled_settings_are_reported_as_unknown() {
    let (_, notes) = connector("Source", "source.cluster.security.protocol=SSL replication.facter=1").unwrap();
    assert!(matches!(&notes[..], [note] if note.contains("did you mean replication.factor")), "{notes:?}");
}

#[test]
fn credentials_of_the_worker_go_only_to_its_own_brokers() {
    let users = |settings| {
        let (config, _) = connector("Source", settings).unwrap();
        let task = MirrorTask::new(config.builtin.downcast_ref().unwrap(), &Config::new(Vec::new())).unwrap();
        let users =
            task.security_settings().map(|(_, all)| all.map_or("worker", |all| all.first().map_or("-", |it| it.1)));
        users.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(users(""), "- - worker - worker");
    assert_eq!(users("target.cluster.bootstrap.servers=other:1"), "- - - - worker");
    assert_eq!(users("source.cluster.sasl.username=a source.admin.sasl.username=b"), "a b worker a worker");
}
