"""Installs the chart on a real API server, and runs the pods that Kubernetes creates as local processes."""

import base64
import json
import re
import textwrap
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from harness import ROOT, attempt, run, wait_until, wait_while_running

from .containers import (
    LOCAL_HOST,
    Container,
    read_records,
    resolve_names,
    started,
    use_rest_services,
    volume,
    write_records,
)
from .control_plane import NAMESPACE, control_plane
from .processes import DEPLOY, expect_failure

CHART = [str(DEPLOY / "helm"), "--set=image.repository=localhost/tidelog"]
DOMAIN = f"{NAMESPACE}.svc.cluster.local"
PREVIOUS_RELEASE = "c1f113f"
#: Its chart sends HTTP requests to unready pods.
RELEASE_0_3 = "2329cae"
#: Its chart has no value `founders`.
RELEASE_0_2 = "7605460"
REST_SERVICES = {"schemaRegistry": {"enabled": True}, "restProxy": {"enabled": True}}
Object = dict[str, Any]


def get(*arguments: str) -> Any:
    return json.loads(run("kubectl", "get", "--output=json", *arguments))


def directory_of(pod: Object, source: Object) -> Path:
    name, group = f"{source['name']}-{pod['metadata']['name']}", pod["spec"]["securityContext"]["fsGroup"]
    if "configMap" in source:
        data = get("configmap", source["configMap"]["name"]).get("data", {})
        return volume(name, group, {key: data[key].encode() for key in data})
    if "secret" not in source:
        return volume(name, group)
    data = get("secret", source["secret"]["secretName"])["data"]
    return volume(name, group, {key: base64.b64decode(data[key]) for key in data}, source["secret"]["defaultMode"])


def container_of(pod: Object, address: str) -> Container:
    spec = pod["spec"]
    [broker] = spec["containers"]
    assert get("service", spec["subdomain"])["spec"]["publishNotReadyAddresses"]
    host = f"{spec['hostname']}.{spec['subdomain']}.{DOMAIN}"
    fields = {f"metadata.labels['{key}']": value for key, value in pod["metadata"]["labels"].items()}
    environment = {
        item["name"]: item.get("value") or fields[item["valueFrom"]["fieldRef"]["fieldPath"]] for item in broker["env"]
    }
    arguments = [
        re.sub(r"\$\$|\$\((\w+)\)", lambda variable: environment[variable[1]] if variable[1] else "$", argument)
        for argument in broker["args"]
    ]
    directories = {source["name"]: directory_of(pod, source) for source in spec["volumes"]}
    mounts = {mount["mountPath"]: directories[mount["name"]] for mount in broker["volumeMounts"]}
    ports = {port["name"]: port["containerPort"] for port in broker["ports"]}
    requests = [broker[probe]["httpGet"] for probe in ("startupProbe", "livenessProbe", "readinessProbe")]
    urls = [f"{request['scheme']}://{host}:{ports[request['port']]}{request['path']}" for request in requests]
    probes = [["curl", "--fail", "--cacert", "certs/ca.crt", url] for url in urls]
    user = "{runAsUser}:{runAsGroup}".format(**spec["securityContext"])
    container = Container(host, address, environment, mounts, probes, arguments, user)
    container.localize_files()
    return container


def install(release: str, brokers: int, **values: object) -> list[Container]:
    Path("values.json").write_text(json.dumps({"brokers": brokers, **values}))
    chart = [*CHART, "--values=values.json"]
    run("helm", "lint", "--strict", *chart)
    manifests = run("helm", "template", release, *chart)
    assert "kind: Job" not in manifests, "kubectl would run a hook as an ordinary job"
    run("kubectl", "apply", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "-f-", stdin=manifests)
    run("helm", "install", release, *chart)
    return containers_of(release, brokers)


def containers_of(release: str, brokers: int, external: str = "") -> list[Container]:
    """Waits for the pods, and makes their names resolve. `external` is a further name, with {id} for the node id."""
    selector = ",".join(map("=".join, get("service", release)["spec"]["selector"].items()))
    wait_while_running(lambda: len(get("pods", "-l", selector)["items"]) == brokers, f"the pods of {release}")
    pods = get("pods", "-l", selector)["items"]
    containers = [container_of(pod, f"127.0.1.{number}") for number, pod in enumerate(pods, 1)]
    names = {f"{release}.{DOMAIN}": containers[0].address} | {each.name: each.address for each in containers}
    names |= {external.format(id=number): each.address for number, each in enumerate(containers, 1) if external}
    resolve_names(names)
    return containers


def client(release: str, name: str, *settings: str) -> list[str]:
    Path(f"{name}.properties").write_text("\n".join(["ssl.ca.location=certs/ca.crt", *settings]))
    return [f"--bootstrap-server={release}.{DOMAIN}:9092", f"--command-config={name}.properties"]


def create_tls_secret(release: str) -> None:
    hosts = [f"--host={release}.{DOMAIN}", f"--host=*.{release}-brokers.{DOMAIN}", "--host=*.outside.test"]
    run("tidelog", "cert", "--dir=certs", *hosts, release)
    files = f"tls.crt=certs/{release}.crt,tls.key=certs/{release}.key,certs/ca.crt"
    run("kubectl", "create", "secret", "generic", release, f"--from-file={files}")


def rest_urls(release: str, scheme: str) -> list[str]:
    """Returns the URLs of the registry and of the proxy, by the ports of the release's Service."""
    ports = {port["name"]: port["port"] for port in get("service", release)["spec"]["ports"]}
    return [f"{scheme}://{release}.{DOMAIN}:{ports[name]}" for name in ("schema-registry", "rest-proxy")]


def run_backup_job(release: str, store: Path) -> list[str]:
    """Runs a pod of the CronJob as a kubelet would, and returns the names of the containers that have succeeded."""
    cron_job = get("cronjob", f"{release}-backup")["spec"]
    assert cron_job["concurrencyPolicy"] == "Forbid"
    pod = cron_job["jobTemplate"]["spec"]["template"] | {"apiVersion": "v1", "kind": "Pod"}
    assert "app.kubernetes.io/instance" not in pod["metadata"].get("labels", {}), "Clients would reach the job's pod"
    pod["metadata"]["name"] = f"{release}-backup"
    run("kubectl", "create", "--dry-run=server", "-f-", stdin=json.dumps(pod))
    spec = pod["spec"]
    user = "{runAsUser}:{runAsGroup}".format(**spec["securityContext"])
    directories = {
        source["name"]: store if "persistentVolumeClaim" in source else directory_of(pod, source)
        for source in spec["volumes"]
    }
    [last] = spec["containers"]
    succeeded: list[str] = []
    for step in [*spec["initContainers"], last]:
        mounts = {mount["mountPath"]: directories[mount["name"]] for mount in step["volumeMounts"]}
        container = Container(step["name"], "", {}, mounts, [], step["args"], user)
        container.localize_files()
        result = attempt(*container.command())
        if result.returncode != 0:
            print(f"The container {container.name} has failed: {result.stderr}")
            break
        succeeded.append(container.name)
    return succeeded


def check_backup_job(release: str, store: Path) -> None:
    """The release must keep only its latest backup."""

    def backups() -> list[str]:
        lines = run("tidelog", "backup", "list", f"--store={store}", "--json").splitlines()
        return [json.loads(line)["backup"] for line in lines]

    assert run_backup_job(release, store) == ["create", "verify", "prune"]
    [first] = backups()
    assert run_backup_job(release, store) == ["create", "verify", "prune"]
    [second] = backups()
    assert second != first


def check_backup_of_tiered_topics() -> None:
    store = "tieredStorage.provider=s3,tieredStorage.bucket=cold,tieredStorage.secretName=keys"
    assert "CronJob" not in run("helm", "template", "tiered", *CHART, f"--set={store}")
    run("helm", "install", "tiered", *chart_at(PREVIOUS_RELEASE), f"--set={store}")
    run("helm", "upgrade", "tiered", *CHART, "--reuse-values", "--set=backup.schedule=@daily,backup.claimName=backups")
    pod = get("cronjob", "tiered-backup")["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    create = pod["initContainers"][0]
    assert "--remote-store=/etc/tidelog/job/remote.properties" in create["args"]
    assert "/etc/tidelog/store" in [mount["mountPath"] for mount in create["volumeMounts"]]
    assert get("configmap", "tiered-backup")["data"]["remote.properties"].split() == [
        "rsm.config.storage.aws.credentials.file=/etc/tidelog/store/credentials",
        "rsm.config.storage.s3.bucket.name=cold",
    ]
    assert "--keep=30d" in pod["containers"][0]["args"]


def run_restore_pod(release: str, node: int, argument: str) -> str:
    """Creates a claim and a pod with the manual's shell function, runs the pod, and returns its output."""
    manual = (ROOT / "docs/operate/install.md").read_text()
    [function] = re.findall(r"^   restore\(\) \{$.*?^   \}$", manual, re.MULTILINE | re.DOTALL)
    script = textwrap.dedent(function).replace("data-tidelog-", f"data-{release}-")
    run("sh", "-c", f"{script}\nrestore {node} {argument}")
    pod = get("pod", f"restore-{node}")
    spec = pod["spec"]
    [step] = spec["containers"]
    data, backups = spec["volumes"][:2]
    claim = volume(data["persistentVolumeClaim"]["claimName"], spec["securityContext"]["fsGroup"])
    directories = {data["name"]: claim, backups["name"]: directory_of(pod, backups)}
    # Kubernetes adds a mount for the token of the ServiceAccount.
    mounts = {mount["mountPath"]: directories[mount["name"]] for mount in step["volumeMounts"][:2]}
    user = "{runAsUser}:{runAsGroup}".format(**spec["securityContext"])
    return run(*Container(step["name"], "", {}, mounts, [], step["args"], user).command())


def check_restore() -> None:
    store = volume("restore-store", 1000)
    flag = f"--bootstrap-server=lost.{DOMAIN}:9092"
    with started(install("lost", 3)):
        write_records(3, flag)
        create = Container("create", "", {}, {"/store": store}, [], ["backup", "create", "--store=/store", flag])
        backup = json.loads(run(*create.command(), "--json"))["backup"]
    settings = f"--from-literal=properties=rsm.config.storage.root={store}"
    run("kubectl", "create", "secret", "generic", "tidelog-backups", settings)
    [token] = re.findall(r"--token (\S+)", run_restore_pod("restored", 1, backup))
    for node in (2, 3):
        run_restore_pod("restored", node, f"--token={token}")
    claims = get("pvc", "data-restored-1", "data-restored-2", "data-restored-3")["items"]
    with started(install("restored", 3, founders=3)):
        flag = f"--bootstrap-server=restored.{DOMAIN}:9092"
        read_records(3, flag)
        run("tidelog", "backup", "resume", flag)
    for node, claim in enumerate(claims, 1):
        assert {"claimName": claim["metadata"]["name"]} in [
            source.get("persistentVolumeClaim") for source in get("pod", f"restored-{node}")["spec"]["volumes"]
        ]


def check_invalid_values() -> None:
    for value, message in [
        ("image.repository=", "Set image.repository"),
        ("brokers=2", "brokers"),
        ("founders=5", "needs all its founders"),
        ("founders=1", "one founder"),
        ("external.address=a{id}:1", "would admit anyone"),
        ("external.address=a:1,external.allowAnonymous=true", "its own external.address"),
        ("external.address=a:6600{id},external.allowAnonymous=true", "port is invalid"),
        ("tls.enabled=true", "enabled"),
        ("sasl.secretName=admin", "Set tls.secretName"),
        ("tls.clientAuth=required", "Set tls.secretName"),
        ("acls.enabled=true", "needs a super user"),
        ("schemaRegistry.enabled=true,tls.secretName=a,sasl.secretName=b", "Set schemaRegistry.configSecretName"),
        ("restProxy.enabled=true,tls.secretName=a,tls.clientAuth=required", "Set restProxy.configSecretName"),
        ("restProxy.enabled=true,tls.secretName=a,tls.clientAuth=requested,acls.enabled=true,acls.superUsers={User:a}",
         "need a login"),
        ("tieredStorage.bucket=a", "needs both tieredStorage.provider"),
        ("tieredStorage.provider=azure,tieredStorage.bucket=a", "Set tieredStorage.account"),
        ("backup.schedule=@daily", "needs one store"),
        ("backup.schedule=@daily,backup.claimName=a,backup.storeSecretName=b", "needs one store"),
        ("backup.claimName=a", "Set backup.schedule"),
        ("backup.keep=month", "keep"),
        ("backup.schedule=@daily,backup.claimName=a,tls.secretName=a,tls.clientAuth=required",
         "Set backup.configSecretName"),
        ("config.listeners=SSL://:1", "manages the setting listeners"),
    ]:
        expect_failure(message, "helm", "template", "invalid", *CHART, f"--set={value}")


def check_plaintext() -> None:
    config = {"log.retention.ms": 86400000, "broker.rack": 'a: "$(NODE_ID)"'}
    flag = f"--bootstrap-server=plain.{DOMAIN}:9092"
    containers = install("plain", 3, config=config, **REST_SERVICES)
    assert {f"--config={key}={value}" for key, value in config.items()} <= set(containers[0].arguments)
    with started(containers):
        write_records(3, flag)
        read_records(3, flag)
        use_rest_services(*rest_urls("plain", "http"))
        expect_failure("404", "curl", "--fail", LOCAL_HOST, f"http://plain.{DOMAIN}:9080/topics")
    version = run("tidelog", "--version").split()[1]
    image = get("pod", "plain-1")["spec"]["containers"][0]["image"]
    assert image.endswith(f":{version}"), f"Set appVersion in Chart.yaml to {version}"


def check_founders_are_fixed() -> None:
    run("helm", "install", "sized", *CHART)
    run("helm", "install", "single", *CHART, "--set=brokers=1")
    claims = ["data-sized-3", "data-single-1"]
    wait_while_running(lambda: all(claim in run("kubectl", "get", "pvc") for claim in claims), "the volume claims")
    run("helm", "upgrade", "sized", *CHART, "--set=image.tag=next")
    expect_failure("from 3 to 5", "helm", "upgrade", "sized", *CHART, "--set=brokers=5,founders=5")
    expect_failure("one founder", "helm", "upgrade", "single", *CHART, "--set=brokers=3")
    manifests = run("helm", "template", "sized", *CHART, "--set=brokers=5")
    expect_failure("Forbidden", "kubectl", "apply", "--dry-run=server", "-f-", stdin=manifests)
    run("helm", "uninstall", "sized")
    expect_failure("at least 3", "helm", "install", "sized", *CHART, "--set=brokers=1")


def chart_at(commit: str) -> list[str]:
    """Returns the equivalent of CHART for the chart at this commit."""
    run("git", "-C", ROOT, "archive", f"--output={Path.cwd()}/{commit}.tar", f"{commit}:node/deploy/helm")
    run("tar", "--extract", f"--file={commit}.tar", "--one-top-level")
    return [f"./{commit}", *CHART[1:]]


def check_separate_machines() -> None:
    def affinity(release: str) -> Any:
        return get("statefulset", release)["spec"]["template"]["spec"]["affinity"]

    def is_required(release: str) -> bool:
        return "requiredDuringSchedulingIgnoredDuringExecution" in affinity(release)["podAntiAffinity"]

    run("helm", "install", "apart", *CHART)
    assert is_required("apart")
    zone = {"weight": 1, "preference": {"matchExpressions": [{"key": "zone", "operator": "Exists"}]}}
    own = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [zone]}}
    run("helm", "upgrade", "apart", *CHART, f"--set-json=affinity={json.dumps(own)}")
    assert is_required("apart") and affinity("apart")["nodeAffinity"] == own["nodeAffinity"]
    run("helm", "upgrade", "apart", *CHART, "--set=podAntiAffinity=preferred")
    assert not is_required("apart")

    run("helm", "install", "older", *chart_at(PREVIOUS_RELEASE))
    before = affinity("older")
    for values in ("--reuse-values", "--reset-values"):
        run("helm", "upgrade", "older", *CHART, values)
        assert affinity("older") == before, "The pods of an existing release may share a machine"
    wait_while_running(lambda: "data-older-1" in run("kubectl", "get", "pvc"), "the volume claim")
    run("helm", "uninstall", "older")
    run("helm", "install", "older", *CHART)
    assert affinity("older") == before, "The volumes of a former release may share a machine"


def command_of(job: Object) -> list[str]:
    [container] = job["spec"]["template"]["spec"]["containers"]
    command: list[str] = container["command"]
    for mount in container.get("volumeMounts", []):
        command = [word.replace(mount["mountPath"], "certs") for word in command]
    return command


def scale_down_check(release: str, *chart: str) -> list[str]:
    """Returns the command of the job that Helm would run before an upgrade."""
    hooks = json.loads(run("helm", "upgrade", release, *chart, "--dry-run=server", "--output=json"))["hooks"]
    [hook] = [hook for hook in hooks if "pre-upgrade" in hook["events"]]
    strict = ["--dry-run=server", "--validate=strict", "--warnings-as-errors", "--output=json"]
    return command_of(json.loads(run("kubectl", "create", *strict, "-f-", stdin=hook["manifest"])))


def run_job(job: Object) -> str:
    """Runs a job and sets its status, in place of a kubelet and the job controller. Returns its errors."""
    result = attempt(*command_of(job))
    time = job["metadata"]["creationTimestamp"]
    kinds = ["FailureTarget", "Failed"] if result.returncode else ["SuccessCriteriaMet", "Complete"]
    status = {
        "startTime": time,
        "completionTime": None if result.returncode else time,
        "conditions": [{"type": kind, "status": "True"} for kind in kinds],
    }
    patch = json.dumps({"status": status})
    run("kubectl", "patch", "job", job["metadata"]["name"], "--subresource=status", "--type=merge", "-p", patch)
    return result.stderr


def roll_back(release: str, revision: int, brokers: int, refusal: str = "") -> None:
    """Runs `helm rollback` and its job. It must leave this many brokers, and fail only if `refusal` is given."""
    with ThreadPoolExecutor() as pool:
        helm = pool.submit(attempt, "helm", "rollback", release, revision)
        wait_while_running(lambda: helm.done() or get("jobs")["items"], "the job of the rollback")
        errors = "".join(map(run_job, get("jobs")["items"]))
    assert get("statefulset", release)["spec"]["replicas"] == brokers, f"Wrong size after the rollback: {errors}"
    assert refusal in errors and bool(helm.result().returncode) == bool(refusal), f"{errors}{helm.result()}"
    run("kubectl", "delete", "jobs", "--all", "--cascade=background")


def check_rollback_without_ready_brokers() -> None:
    run("helm", "install", "broken", *CHART)
    run("helm", "upgrade", "broken", *CHART, "--set=image.tag=broken")
    containers_of("broken", 3)
    roll_back("broken", 1, brokers=3)
    run("helm", "upgrade", "broken", *CHART, "--set=brokers=5")
    containers_of("broken", 5)
    roll_back("broken", 1, brokers=5, refusal="No remaining broker is ready")
    resolve_names({})
    roll_back("broken", 1, brokers=5, refusal="No remaining broker is ready")


def check_rest_services_skip_unready_pods() -> None:
    """Upgrades a release of the chart of 0.3.0, whose URLs must stay the same."""
    values = "--set=schemaRegistry.enabled=true,restProxy.enabled=true"
    run("helm", "install", "rest", *chart_at(RELEASE_0_3), values)
    urls = rest_urls("rest", "http")
    run("helm", "upgrade", "rest", *CHART, "--reuse-values")
    assert rest_urls("rest", "http") == urls
    assert 9092 in [port["port"] for port in get("service", "rest")["spec"]["ports"]]
    for service in get("services", "-l", "app.kubernetes.io/instance=rest")["items"]:
        if service["spec"].get("publishNotReadyAddresses"):
            ports = {port["port"] for port in service["spec"]["ports"]}
            assert not ports & {8081, 8082}, f"{service['metadata']['name']} sends HTTP requests to unready pods"
    run("helm", "upgrade", "rest", *CHART, "--reset-values")
    assert get("service", "rest")["spec"]["publishNotReadyAddresses"], "Clients cannot bootstrap from unready brokers"


def check_scaling(commit: str) -> None:
    """Upgrades a release of the chart at this commit, and scales it from three brokers to five and back."""
    release = f"scaled-{commit}"
    create_tls_secret(release)
    values = [f"--set=tls.secretName={release},tls.principal=User:CN={release}"]
    chart = [*CHART, *values]
    run("helm", "install", release, *chart_at(commit), *values)
    admin = client(release, "admin", "security.protocol=SSL")
    with started(containers_of(release, 3)):
        write_records(3, *admin)

    run("helm", "upgrade", release, *CHART, "--reuse-values")
    # Without a kubelet no pod becomes ready, so the rolling update does not advance by itself.
    run("kubectl", "delete", "pod", *(f"{release}-{node}" for node in (1, 2, 3)))
    containers_of(release, 3)
    template = get("statefulset", release)["spec"]["template"]
    run("helm", "upgrade", release, *chart, "--set=brokers=5")
    assert get("statefulset", release)["spec"]["template"] == template, "Scaling would restart the pods"
    containers = containers_of(release, 5)
    check = scale_down_check(release, *chart)
    expect_failure("No remaining broker is ready", *check)

    def members() -> list[int]:
        return [node["node"] for node in json.loads(run("tidelog", "cluster", "status", "--json", *admin))["nodes"]]

    with started(containers[:3]):
        with started(containers[3:]):
            run("tidelog", "topic", "create", "spread", "--partitions=5", "--replication-factor=3", *admin)
            expect_failure("Broker 4 is still a member", *check)
            roll_back(release, 2, brokers=5, refusal="Broker 4 is still a member")
            # Helm refuses upgrades until a rollback has succeeded.
            roll_back(release, 3, brokers=5)
            for node in (5, 4):
                run("tidelog", "cluster", "decommission", node, *admin)
            wait_until(lambda: members() == [1, 2, 3], "the removal of brokers 4 and 5")
        run(*check)
        roll_back(release, 2, brokers=3)
        run("helm", "upgrade", release, *chart)
        assert get("statefulset", release)["spec"]["template"] == template, "Scaling would restart the pods"
        read_records(3, *admin)


def check_external_listener() -> None:
    create_tls_secret("open")
    run("tidelog", "cert", "--dir=certs", "visitor")
    tls = {"secretName": "open", "principal": "User:CN=open", "clientAuth": "required"}
    external = {"address": "b{id}.outside.test:9094", "annotations": {"hostname": "b{id}.outside.test"}}
    install("open", 3, tls=tls, external=external)
    service = get("service", "open-2-external")
    selector = ",".join(map("=".join, service["spec"]["selector"].items()))
    assert [pod["metadata"]["name"] for pod in get("pods", "-l", selector)["items"]] == ["open-2"]
    assert service["metadata"]["annotations"]["hostname"] == "b2.outside.test"
    visitor = client("open", "visitor", "security.protocol=SSL", "ssl.keystore.location=certs/visitor.pem")[1]
    anonymous = client("open", "anonymous", "security.protocol=SSL")[1]
    server = "--bootstrap-server=b1.outside.test:9094"
    with started(containers_of("open", 3, "b{id}.outside.test")):
        write_records(3, server, visitor)
        read_records(3, server, visitor)
        assert "b3.outside.test:9094" in run("tidelog", "cluster", "status", server, visitor)
        expect_failure("certificate", "tidelog", "topic", "list", server, anonymous)
    ports = "--set-json=external={\"address\": \"nodes.test:3100{id}\", \"type\": \"NodePort\"}"
    run("helm", "upgrade", "open", *CHART, "--values=values.json", ports)
    assert get("service", "open-3-external")["spec"]["ports"][0]["nodePort"] == 31003


def check_sasl() -> None:
    create_tls_secret("tidelog")
    run("kubectl", "create", "secret", "generic", "admin", "--from-literal=password=test-password")
    scram = ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", "sasl.password=test-password"]
    admin, tenant = (client("tidelog", name, *scram, f"sasl.username={name}") for name in ("admin", "tenant"))
    values = {"tls": {"secretName": "tidelog"}, "sasl": {"secretName": "admin"}, "acls": {"enabled": True}}
    own = [*scram, "sasl.username=admin", "ssl.ca.location=/etc/tidelog/tls/ca.crt"]
    own.append(f"bootstrap.servers=tidelog.{DOMAIN}:9092")
    run("kubectl", "create", "secret", "generic", "registry", "--from-literal=properties=" + "\n".join(own))
    services = REST_SERVICES | {"schemaRegistry": {"enabled": True, "configSecretName": "registry"}}
    backup = {"schedule": "0 3 * * *", "claimName": "backups", "keep": "0s"}
    with started(install("tidelog", 3, **values, **services, backup=backup)):
        run("tidelog", "user", "create", "tenant", "--password-file=-", *admin, stdin="test-password")
        write_records(3, *admin)
        read_records(3, *admin)
        expect_failure("AUTHORIZATION_FAILED", "tidelog", "produce", "tides", *tenant, stdin="denied\n")
        check_backup_job("tidelog", volume("backups", 1000))
        urls = rest_urls("tidelog", "https")
        use_rest_services(*urls, "--cacert", "certs/ca.crt", "--user", "admin:test-password")
        for url in (f"{urls[0]}/subjects", f"{urls[1]}/topics"):
            expect_failure("401", "curl", "--fail", LOCAL_HOST, "--cacert", "certs/ca.crt", url)
    assert "--config=tidelog.scram.decoy.key.file=/etc/tidelog/decoy/key" in run("helm", "get", "manifest", "tidelog")
    key = get("secret", "tidelog-decoy-key")["data"]
    run("helm", "upgrade", "tidelog", *CHART, "--values=values.json")
    assert get("secret", "tidelog-decoy-key")["data"] == key, "An upgrade has replaced the decoy key"


def check_client_certificates() -> None:
    create_tls_secret("mutual")
    run("tidelog", "cert", "--dir=certs", "operator", "tenant")
    operator, tenant = (
        client("mutual", name, "security.protocol=SSL", f"ssl.keystore.location=certs/{name}.pem")
        for name in ("operator", "tenant")
    )
    tls = {"secretName": "mutual", "principal": "User:CN=mutual", "clientAuth": "required"}
    acls = {"enabled": True, "superUsers": ["User:CN=operator"]}
    store = volume("bucket", 1000)
    login = "security.protocol=SSL\nssl.ca.location=/etc/tidelog/tls/ca.crt\n"
    login += "ssl.keystore.location=/etc/tidelog/client/key"
    secret = ["kubectl", "create", "secret", "generic"]
    run(*secret, "operator", f"--from-literal=properties={login}", "--from-file=key=certs/operator.pem")
    run(*secret, "bucket", f"--from-literal=properties=rsm.config.storage.root={store}")
    backup = {"schedule": "@daily", "storeSecretName": "bucket", "configSecretName": "operator", "keep": "0s"}
    with started(install("mutual", 1, tls=tls, acls=acls, backup=backup)):
        write_records(1, *operator)
        read_records(1, *operator)
        check_backup_job("mutual", store)
        expect_failure("AUTHORIZATION_FAILED", "tidelog", "produce", "tides", *tenant, stdin="denied\n")


if __name__ == "__main__":
    with control_plane():
        check_invalid_values()
        check_founders_are_fixed()
        check_separate_machines()
        check_rollback_without_ready_brokers()
        check_rest_services_skip_unready_pods()
        check_scaling(PREVIOUS_RELEASE)
        check_scaling(RELEASE_0_2)
        check_backup_of_tiered_topics()
        check_external_listener()
        check_plaintext()
        check_restore()
        check_sasl()
        check_client_certificates()
