"""Where a broker finds its credentials. Every identity service is a stand-in on loopback."""

import pytest
from harness import scratch_directory, wait_until
from servers.gcs import error
from tiered_support import TOPIC, Cloud, TieredBroker, s3


@pytest.fixture
def cloud():
    with Cloud() as cloud:
        yield cloud


def settings_for(provider, cloud):
    return {
        "aws": s3(cloud.url),
        "gcp": {"storage.gcs.bucket.name": "lake", "storage.gcs.endpoint.url": cloud.url},
        "azure": {
            "storage.azure.container.name": "lake", "storage.azure.account.name": "account",
            "storage.azure.endpoint.url": cloud.url,
        },
    }[provider]


def write(text):
    path = scratch_directory() / "file"
    path.write_text(text)
    return path


def wait_for_login(cloud, text):
    wait_until(lambda: text in cloud.logins(), f"a request with {text}")


@pytest.mark.parametrize(("provider", "environment"), [
    ("aws", {"AWS_ACCESS_KEY_ID": "from-service\n", "AWS_SECRET_ACCESS_KEY": "s3cret"}),
    ("aws", {"AWS_WEB_IDENTITY_TOKEN_FILE": "FILE", "AWS_ROLE_ARN": "arn", "AWS_ENDPOINT_URL_STS": "http://HOST/sts"}),
    ("aws", {"AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://HOST/pod", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "FILE"}),
    ("aws", {"AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://HOST/", "AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}),
    ("gcp", {"GCE_METADATA_HOST": "HOST"}),
    ("azure", {"IDENTITY_ENDPOINT": "http://HOST/identity"}),
    ("azure", {
        "AZURE_FEDERATED_TOKEN_FILE": "FILE", "AZURE_CLIENT_ID": "client", "AZURE_TENANT_ID": "tenant",
        "AZURE_AUTHORITY_HOST": "http://HOST",
    }),
])
def test_identity_from_the_environment(cloud, provider, environment):
    values = {"FILE": str(write("s3cret"))}
    environment = {name: values.get(it, it.replace("HOST", cloud.address)) for name, it in environment.items()}
    with TieredBroker(settings_for(provider, cloud), **environment) as broker:
        wait_for_login(cloud, "from-service")
        broker.assert_hides_secrets()


def test_refused_web_identity_is_reported_without_its_token(cloud):
    cloud.intercept = lambda _: error(400, "InvalidIdentityToken")
    role = {"AWS_WEB_IDENTITY_TOKEN_FILE": write("s3cret"), "AWS_ROLE_ARN": "arn"}
    with TieredBroker(s3(cloud.url), AWS_ENDPOINT_URL_STS=f"{cloud.url}/sts", **role) as broker:
        broker.wait_for_log("400 InvalidIdentityToken; check the machine's role")
        broker.assert_hides_secrets()


@pytest.mark.parametrize("provider", ["aws", "gcp", "azure"])
def test_custom_endpoint_does_not_fall_back_to_the_metadata_service(cloud, provider):
    with TieredBroker(settings_for(provider, cloud), decoy=cloud.address) as broker:
        broker.wait_for_log("found no credentials")
        assert not cloud.requests


@pytest.mark.parametrize(("setting", "text"), [
    (True, "aws.access.key.id={}\nrsm.config.storage.aws.secret.access.key=s3cret"),
    (True, "[tiers]\naws_access_key_id={}\naws_secret_access_key=s3cret"),
    (False, "[default]\naws_access_key_id=a\n[ tiers ] # note\r\nAWS_ACCESS_KEY_ID = {} ; note\naws_secret_access_key=b"),
])
def test_changed_file_of_keys_is_read_again(cloud, setting, text):
    file = write(text.format("first"))
    settings = s3(cloud.url) | ({"storage.aws.credentials.file": file} if setting else {})
    with TieredBroker(settings, AWS_SHARED_CREDENTIALS_FILE=file, AWS_PROFILE="tiers") as broker:
        wait_for_login(cloud, "Credential=first/")
        file.write_text(text.format("second"))
        broker.create_topic("events", configs=TOPIC)
        wait_for_login(cloud, "Credential=second/")


def test_expired_access_token_for_gcs_is_read_again(cloud):
    file = write('{"access_token": "first"}')
    cloud.intercept = lambda it: error(401, "AuthenticationRequired") if "first" in it.headers["authorization"] else None
    with TieredBroker(settings_for("gcp", cloud) | {"storage.gcs.credentials.path": file}):
        wait_for_login(cloud, "Bearer first")
        file.write_text('{"access_token": "second"}')
        wait_for_login(cloud, "Bearer second")


def test_sso_profile_is_refused_with_a_hint(cloud):
    file = write("[profile work]\nsso_session = company\n")
    with TieredBroker(s3(cloud.url), AWS_CONFIG_FILE=file, AWS_PROFILE="work") as broker:
        broker.wait_for_log("aws configure export-credentials")
