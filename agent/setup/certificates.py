"""Makes the CA of an installation's coordinator, and issues its certificates. Everything is text in PEM format."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime
from ipaddress import ip_address

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

VALID_FROM = datetime(1970, 1, 1, tzinfo=UTC)
VALID_UNTIL = datetime(2200, 1, 1, tzinfo=UTC)
"""No certificate depends on a host's clock, or on someone who renews it. To revoke one, the CA is replaced."""
_KEY_USAGES = ("content_commitment", "key_encipherment", "data_encipherment", "key_agreement", "crl_sign", "encipher_only", "decipher_only")


class Authority:
    """A CA. Its name follows from its key, so the key alone can issue certificates, and replace a lost CA certificate."""

    def __init__(self, key_text: str | None = None) -> None:
        """Load the key, or make a new one. Raises ValueError."""
        try:
            key = _new_key() if key_text is None else serialization.load_pem_private_key(key_text.encode(), None)
        except ValueError, TypeError, UnsupportedAlgorithm:
            key = None
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise ValueError("expected the private key that quorate has written")  # noqa: TRY004 - the text is wrong, not its type
        self._key = key
        self._name = _name(f"CA {x509.SubjectKeyIdentifier.from_public_key(key.public_key()).digest.hex()[:16]}")

    @property
    def key_text(self) -> str:
        return _key_text(self._key)

    def certificate(self) -> str:
        return self._sign(self._builder(self._name, self._key, is_ca=True))

    def select_from(self, bundle: str) -> str:
        """Return the certificates in the text, and nothing else of it. Raises ValueError unless this CA's is among them."""
        try:
            certificates = x509.load_pem_x509_certificates(bundle.encode())
        except ValueError:
            raise ValueError("expected certificates in PEM format") from None
        if all(certificate.subject != self._name for certificate in certificates):
            raise ValueError("none of its certificates belongs to the CA's key")
        return "\n".join(map(_certificate_text, certificates))

    def has_issued(self, text: str, server_hosts: Iterable[str]) -> bool:
        """Return whether the text has this CA's certificate for all of these hosts."""
        try:
            certificate = x509.load_pem_x509_certificate(text.encode())
            names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
            return certificate.issuer == self._name and all(_general_name(host) in [*names] for host in server_hosts)
        except ValueError, x509.ExtensionNotFound:
            return False

    def issue(self, server_hosts: Iterable[str] = ()) -> str:
        """Return a new certificate and its key: a server's if it has hosts, and otherwise a client's.

        A server is also the client of the other servers, and etcd's gateway connects with that certificate too.
        """
        key = _new_key()
        names = [*map(_general_name, dict.fromkeys(server_hosts))]
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH, *([ExtendedKeyUsageOID.SERVER_AUTH] if names else [])]
        builder = self._builder(_name("server" if names else "client"), key, is_ca=False)
        builder = builder.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        if names:
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        return f"{self._sign(builder)}\n{_key_text(key)}"

    def _builder(self, subject: x509.Name, key: ec.EllipticCurvePrivateKey, *, is_ca: bool) -> x509.CertificateBuilder:
        return (
            x509.CertificateBuilder(self._name, subject, key.public_key(), x509.random_serial_number())
            .not_valid_before(VALID_FROM)
            .not_valid_after(VALID_UNTIL)
            .add_extension(x509.BasicConstraints(ca=is_ca, path_length=0 if is_ca else None), critical=True)
            .add_extension(x509.KeyUsage(digital_signature=True, key_cert_sign=is_ca, **dict.fromkeys(_KEY_USAGES, False)), critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), critical=False)
        )

    def _sign(self, builder: x509.CertificateBuilder) -> str:
        return _certificate_text(builder.sign(self._key, hashes.SHA256()))


def _new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def _name(unit: str) -> x509.Name:
    """It has no common name, because etcd's gateway refuses a certificate with one once authentication is enabled."""
    return x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "quorate"), x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, unit)])


def _general_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _key_text(key: ec.EllipticCurvePrivateKey) -> str:
    return key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode().strip()


def _certificate_text(certificate: x509.Certificate) -> str:
    return certificate.public_bytes(serialization.Encoding.PEM).decode().strip()
