package certfile

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
)

// The types that PEM has for what DER may be. That of PKCS #12 is ours: it has none.
const (
	Certificate         = "CERTIFICATE"
	PrivateKey          = "PRIVATE KEY"
	EncryptedPrivateKey = "ENCRYPTED PRIVATE KEY"
	PKCS7               = "PKCS7"
	PKCS12              = "PKCS #12"
)

// findDER returns where the first DER of a file begins, and nil if there is none. Behind other parts only certificates are
// looked for.
func findDER(data []byte) (int, *pem.Block) {
	for at := range data {
		// A sequence. In a text this is a zero, and what follows it is no length of 128 and more.
		if data[at] != 0x30 || at > 0 && (at+1 == len(data) || data[at+1] != 0x81 && data[at+1] != 0x82) {
			continue
		}
		var value asn1.RawValue
		if _, err := asn1.Unmarshal(data[at:], &value); err != nil {
			continue
		}
		if kind := typeOf(value.FullBytes); kind == Certificate || kind != "" && at == 0 {
			return at, &pem.Block{Type: kind, Bytes: value.FullBytes}
		}
	}
	return len(data), nil
}

// typeOf returns what DER is, or nothing.
func typeOf(der []byte) string {
	if _, err := x509.ParseCertificate(der); err == nil {
		return Certificate
	}
	if _, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		return PrivateKey
	}
	if _, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return PrivateKey
	}
	if _, err := x509.ParseECPrivateKey(der); err == nil {
		return PrivateKey
	}
	var container struct {
		Type    asn1.ObjectIdentifier
		Content asn1.RawValue
	}
	if _, err := asn1.Unmarshal(der, &container); err == nil && container.Type.String() == "1.2.840.113549.1.7.2" {
		return PKCS7
	}
	var archive struct {
		Version int
		Content struct {
			Type    asn1.ObjectIdentifier
			Content asn1.RawValue
		}
	}
	if _, err := asn1.Unmarshal(der, &archive); err == nil && archive.Version == 3 {
		return PKCS12
	}
	var encrypted struct {
		Algorithm struct {
			Type       asn1.ObjectIdentifier
			Parameters asn1.RawValue
		}
		Data []byte
	}
	if _, err := asn1.Unmarshal(der, &encrypted); err == nil {
		return EncryptedPrivateKey
	}
	return ""
}
