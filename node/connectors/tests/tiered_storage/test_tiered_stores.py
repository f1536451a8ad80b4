"""Records move to each kind of store and back. A store that fails or lies is reported, and loses nothing."""

import base64
import hashlib
import threading

import pytest
from harness import TIDELOG, attempt, run, scratch_directory, stop_all, wait_until, write_properties
from servers import azurite
from servers.gcs import error, service_account
from servers.minio import ACCESS_KEY, SECRET, Minio
from servers.object_store import Folder
from servers.seaweedfs import OLD_VERSION, VERSION, SeaweedFs
from tiered_support import AWS_KEY, RECORDS, TOPIC, Cloud, TieredBroker, s3


def round_trip(store, settings, *flags, **environment):
    with TieredBroker(settings | {"key.prefix": "tiers/"}, *flags, **environment) as broker:
        broker.fill()
        assert any(name.endswith(".chunk") for name in store.names("tiers/"))
        broker.assert_reads_all()
        assert broker.metric("remote_downloaded_bytes_total") > len(b"".join(RECORDS))
        if not isinstance(store, Cloud):  # It cannot list folders.
            file = write_properties(broker.directory / "store.properties", broker.settings)
            assert f"verified {len(RECORDS)} records" in broker.cli("topic", "restore", "--store", file, "--verify")
        broker.cli("topic", "delete", "events")
        wait_until(lambda: len(store.names("tiers/")) == 2, "the marker and a count alone", retry_on=(FileNotFoundError,))
        assert broker.metric("remote_errors_total") == 0
        broker.assert_hides_secrets()
        broker.assert_healthy()
        broker.stop()


def assert_reports(settings, *texts, **environment):
    with TieredBroker(settings, **environment) as broker:
        for text in texts:
            broker.wait_for_log(text)
        assert broker.metric("remote_store_failing") == 1
        broker.assert_hides_secrets()


@pytest.mark.quick
def test_folder_with_a_recording():
    folder, recording = Folder(), scratch_directory() / "recording"
    round_trip(folder, {"dir": folder.root, "storage.aws.session.token": "s3cret"}, f"--record={recording}")
    run(TIDELOG, "replay", recording)
    assert b"s3cret" not in recording.read_bytes()


@pytest.mark.parametrize("version", [pytest.param(OLD_VERSION, marks=pytest.mark.quick), VERSION])
def test_seaweedfs(version):
    with SeaweedFs(version) as server:
        round_trip(server, s3(f"http://{server.address}") | AWS_KEY)


def test_minio():
    with Minio() as server:
        settings = s3(f"http://{server.address}") | AWS_KEY
        round_trip(server, settings)
        assert_reports(settings | {"storage.s3.bucket.name": "other"}, "404 NoSuchBucket; check rsm.config.storage.s3.b")
        wrong_key = settings | {"storage.aws.secret.access.key": "other-s3cret"}
        assert_reports(wrong_key, "403 SignatureDoesNotMatch", "rsm.config.storage.aws.access.key.id")


def test_minio_with_object_lock():
    def request(method, target, *options):
        login = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{ACCESS_KEY}:{SECRET}"]
        login += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        return run("curl", "-fsS", "--noproxy", "*", *login, "-X", method, *options, f"{url}/locked{target}")

    rule = "<DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention>"
    lock = f"<ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>{rule}</Rule>"
    lock = f"<ObjectLockConfiguration>{lock}</ObjectLockConfiguration>"
    md5 = base64.b64encode(hashlib.md5(lock.encode()).digest()).decode()
    with Minio() as server:
        url = f"http://{server.address}"
        request("PUT", "", "-H", "x-amz-bucket-object-lock-enabled: true")
        request("PUT", "?object-lock=", "-H", f"Content-MD5: {md5}", "--data-binary", lock)
        with TieredBroker(s3(url) | AWS_KEY | {"storage.s3.bucket.name": "locked"}) as broker:
            broker.fill()
            broker.assert_reads_all()
            broker.cli("topic", "delete", "events")
            wait_until(lambda: "/events/" not in request("GET", "?list-type=2"), "the objects to be deleted")
            assert ".chunk" in request("GET", "?versions=")
            assert broker.metric("remote_errors_total") == 0


def test_azurite():
    with azurite.Azurite() as server:
        url, container = f"http://{server.address}/{azurite.ACCOUNT}", {"storage.azure.container.name": "lake"}
        account = container | {"storage.azure.endpoint.url": url, "storage.azure.account.name": azurite.ACCOUNT}
        string = f"BlobEndpoint={url};SharedAccessSignature={azurite.shared_access_signature()}"
        for settings in [
            account | {"storage.azure.account.key": azurite.KEY},
            container | {"storage.azure.connection.string": string},
        ]:
            round_trip(server, settings)
            for name in server.names(""):
                server.request("DELETE", "/" + name)
            assert_reports(settings | {"storage.azure.container.name": "other"}, "404 ContainerNotFound")
        assert_reports(account | {"storage.azure.sas.token": "sv=2019-12-12&sig=s3cret"}, "shared access signature")


def test_gcs_over_tls(certificates):
    with Cloud(certificates) as cloud:
        settings = {"storage.gcs.bucket.name": "lake", "storage.gcs.endpoint.url": cloud.url}
        settings["storage.gcs.credentials.json"] = service_account()
        assert_reports(settings, "SSL_CERT_FILE")
        round_trip(cloud, settings, SSL_CERT_FILE=certificates["ca.crt"])
        assert cloud.logins().startswith("Bearer ey")


def test_single_node_uses_a_folder_in_its_data_directory():
    with TieredBroker({}) as broker:
        broker.fill()
        assert list((broker.directory / "data/remote").rglob("*.chunk"))
        broker.kill_and_restart()
        broker.assert_reads_all()


@pytest.mark.parametrize(("response", "message"), [
    ((403, {}, b"<Code>RequestTimeTooSkewed</Code><Token>s3cret</Token>"), "RequestTimeTooSkewed; check this machine's"),
    (error(301, "PermanentRedirect"), "rsm.config.storage.s3.region"),
    ((404, {}, b"<html>s3cret"), "responded with 404; check rsm.config.storage.s3.endpoint.url"),
])
def test_error_names_the_code_and_the_setting(response, message):
    with Cloud() as cloud:
        cloud.intercept = lambda _: response
        assert_reports(s3(cloud.url) | AWS_KEY, message)


def test_responses_of_the_wrong_size_fail_the_read_until_the_store_recovers():
    def damaged(request):
        if "range" not in request.headers or not damages:
            return None
        return damages.pop()(*cloud.respond(request))

    damages = [
        lambda status, headers, body: (status, headers, body[:-1]),
        lambda status, headers, body: (status, headers, body * 2),
        lambda _, headers, body: (200, headers, b"whole" + body),
        lambda status, headers, body: (status, headers | {"Content-Range": f"bytes 0-{2**64 - 1}/1"}, body),
    ]
    with Cloud() as cloud, TieredBroker(s3(cloud.url) | AWS_KEY) as broker:
        broker.fill()
        cloud.intercept = damaged
        broker.assert_reads_all()
        assert not damages and broker.metric("remote_errors_total") == 4


def test_foreign_names_in_a_listing_are_left_alone():
    with Cloud() as cloud, TieredBroker(s3(cloud.url) | AWS_KEY) as broker:
        broker.fill()
        folder = next(name for name in cloud.names("") if name.endswith(".chunk")).rpartition("/")[0]
        foreign = {f"{folder}/{name}" for name in ["", "a//b", "../c", "é &<", "x.chunk"]}
        cloud.objects |= dict.fromkeys(foreign, b"")
        broker.cli("topic", "delete", "events")
        wait_until(lambda: set(cloud.names(folder.rsplit("/", 2)[0])) == foreign, "the broker's objects to be deleted")


def test_store_that_hangs_delays_neither_the_start_nor_writes_nor_the_shutdown():
    release = threading.Event()
    with Cloud() as cloud:
        cloud.intercept = lambda _: release.wait() and None
        with TieredBroker(s3(cloud.url) | AWS_KEY) as broker:
            wait_until(lambda: cloud.requests, "a request")
            broker.create_topic("events", configs=TOPIC)
            broker.produce("events", RECORDS)
            broker.assert_reads_all()
            stop_all([broker])
        release.set()


@pytest.mark.quick
def test_invalid_settings_stop_a_node_unless_it_has_data_from_before_its_first_store():
    def refusal(broker):
        result = attempt(*broker.command(), cwd=broker.directory)
        assert result.returncode == 1
        return result.stderr

    broker = TieredBroker({"encryption.enabled": True})
    assert "rsm.config.encryption.enabled" in refusal(broker)
    assert "all brokers share" in refusal(TieredBroker({}, "--join=127.0.0.1:1"))
    invalid, broker.settings = broker.settings, {}
    with broker:
        broker.settings = invalid
        broker.kill_and_restart()
        assert "tiered storage stays off: rsm.config.encryption.enabled" in broker.log()
        broker.settings = invalid | {"rsm.config.encryption.enabled": False}
        broker.kill_and_restart()
        broker.kill()
        broker.settings = invalid
        assert "rsm.config.encryption.enabled" in refusal(broker)
