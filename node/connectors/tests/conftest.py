"""Gives each test its own broker and worker, and shares the other servers."""

import pytest
from harness import Broker, Certificates, Worker
from postgres_capture import Capture
from servers.kafka import Kafka
from servers.mosquitto import Mosquitto
from servers.mysql import MariaDb, MySql
from servers.postgres import Postgres
from servers.rabbitmq import RabbitMQ
from sql_support import Database


@pytest.fixture
def broker():
    with Broker() as broker:
        yield broker


@pytest.fixture
def worker(broker):
    with Worker(broker.address) as worker:
        yield worker


@pytest.fixture(scope="session")
def certificates():
    return Certificates()


@pytest.fixture(scope="session")
def postgres(certificates):
    with Postgres(certificates) as server:
        yield server


@pytest.fixture
def capture(postgres, broker, worker):
    return Capture(postgres, broker, worker)


@pytest.fixture(scope="session")
def mariadb(certificates):
    with MariaDb(certificates) as server:
        yield server


@pytest.fixture(scope="session")
def mysql(certificates):
    with MySql(certificates) as server:
        yield server


@pytest.fixture(scope="session")
def rabbitmq(certificates):
    with RabbitMQ(certificates) as server:
        yield server


@pytest.fixture
def db(request):
    """An empty database of the kind that `sql_support.on` selects."""
    database = Database(request.param, None if request.param == "sqlite" else request.getfixturevalue(request.param))
    yield database
    database.connection.close()


@pytest.fixture
def mosquitto():
    with Mosquitto() as server:
        yield server


@pytest.fixture(params=["5", "3.1.1"])
def mqtt_version(request):
    return {"mqtt.protocol.version": request.param}


@pytest.fixture(scope="session")
def kafka(certificates):
    with Kafka(certificates) as server:
        yield server
