import ssl
import subprocess

import chronon
import httpx
import pytest
from chronon import Chronon
from servers import free_addresses, refusing_url, serve


def test_a_token_gives_only_its_rights(chronon_node, monkeypatch):
    url = chronon_node.url
    with httpx.Client(base_url=f"{url}/v1", timeout=90) as http:
        rights = [{"action": "publish", "topics": "orders"}]
        token = http.post("/tokens", json={"identity": "shop", "rights": rights}).json()["token"]
        admin = http.post("/auth/enable").json()["token"]
    with pytest.raises(chronon.AuthenticationError):
        chronon_node.client.publish("orders")
    with Chronon(url, token=lambda: token) as shop:
        assert shop.publish("orders", id="a").status == "accepted"
        with pytest.raises(chronon.PermissionDeniedError):
            shop.consume("orders", "g").run(print)
    monkeypatch.setenv("CHRONON_URL", url)
    monkeypatch.setenv("CHRONON_TOKEN", admin)
    with Chronon() as client, client.tail("orders", start="earliest") as tail:
        assert next(tail).id == "a"


@pytest.fixture
def tls_node(tmp_path):
    """Returns the URL, the certificate, its key and the arguments of a node."""
    certificate, key = tmp_path / "cert.pem", tmp_path / "key.pem"
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost"
    request += " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
    subprocess.run([*request.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
    http, grpc, requests = free_addresses(3)
    args = ["--dev", "--data-dir", tmp_path / "data", "--http", http, "--grpc", grpc, "--requests", requests]
    return f"https://{http}", certificate, key, [*args, "--http-certificate", certificate, "--http-key", key]


def test_tls_needs_a_trusted_node_and_presents_a_client_certificate(tls_node, tmp_path):
    url, certificate, key, args = tls_node
    tls = ssl.create_default_context(cafile=certificate)
    tls.load_cert_chain(certificate, key)
    with serve(*args, "--http-client-ca", certificate, log=tmp_path / "log"):
        with Chronon(url, tls=tls, retry_for=90) as client:
            assert client.publish("t").status == "accepted"
        with Chronon(url, retry_for=9999) as client, pytest.raises(chronon.TlsError):
            client.publish("t")


def test_the_variable_of_the_command_line_names_the_authority(tls_node, tmp_path, monkeypatch):
    url, certificate, _, args = tls_node
    monkeypatch.setenv("CHRONON_TLS_CA", str(certificate))
    with serve(*args, log=tmp_path / "log"), Chronon(url, retry_for=90) as client:
        assert client.publish("t").status == "accepted"
    monkeypatch.setenv("CHRONON_TLS_CA", str(tmp_path / "missing"))
    with pytest.raises(ValueError, match="CHRONON_TLS_CA"):
        Chronon(url)


def test_requests_go_through_the_proxy_of_the_environment(receiver, monkeypatch):
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("http_proxy", receiver.url.replace("//", "//ada:secret@"))
    with refusing_url() as url, Chronon(url, retry_for=0) as client:
        client.topics.pause("t")
    [request] = receiver.requests
    assert request.path == f"{url}/v1/topics/t/pause"
    assert request.headers["proxy-authorization"] == "Basic YWRhOnNlY3JldA=="
