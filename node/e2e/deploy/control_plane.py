"""A Kubernetes control plane on loopback. It creates pods and volume claims, but nothing schedules or runs them."""

import contextlib
import json
import os
import secrets
from collections.abc import Iterator
from pathlib import Path

from harness import Program, run

from .processes import wait_for_success

ETCD = "http://127.0.0.1:2379"
NAMESPACE = "streams"


def write_credentials() -> None:
    run("tidelog", "cert", "--dir=kubernetes", "api")
    token = secrets.token_hex()
    Path("tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    cluster = {"server": "https://127.0.0.1:6443", "certificate-authority": "kubernetes/ca.crt"}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin", "namespace": NAMESPACE}}],
        "current-context": "test",
    }
    Path("kubeconfig").touch(0o600)
    Path("kubeconfig").write_text(json.dumps(config))
    # Helm and kubectl must not use the caller's own cluster or caches.
    for name in [name for name in os.environ if name.startswith(("HELM_", "KUBE"))]:
        del os.environ[name]
    os.environ.update(KUBECONFIG=os.path.abspath("kubeconfig"), HOME=os.getcwd())


@contextlib.contextmanager
def control_plane() -> Iterator[None]:
    """Points Helm and kubectl at a new namespace that enforces the restricted Pod Security Standard."""
    write_credentials()
    etcd = ["etcd", f"--listen-client-urls={ETCD}", f"--advertise-client-urls={ETCD}"]
    api_server = [
        "kube-apiserver",
        f"--etcd-servers={ETCD}",
        "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1",
        "--endpoint-reconciler-type=none",
        "--tls-cert-file=kubernetes/api.crt",
        "--tls-private-key-file=kubernetes/api.key",
        "--token-auth-file=tokens.csv",
        "--service-account-issuer=https://127.0.0.1:6443",
        "--service-account-key-file=kubernetes/api.crt",
        "--service-account-signing-key-file=kubernetes/api.key",
    ]
    controllers = [
        "kube-controller-manager",
        "--kubeconfig=kubeconfig",
        "--controllers=statefulset-controller",
        "--leader-elect=false",
        "--secure-port=0",
    ]
    with Program(*etcd), Program(*api_server):
        wait_for_success("kubectl", "get", "--raw=/readyz")
        run("kubectl", "create", "namespace", NAMESPACE)
        run("kubectl", "label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
        run("kubectl", "create", "serviceaccount", "default")
        with Program(*controllers):
            yield
