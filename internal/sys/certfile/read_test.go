package certfile_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/pem"
	"math/big"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/millrace-mq/millrace/internal/sys/certfile"
)

// certificate returns a new one, and its key in PKCS #8.
func certificate(t testing.TB, name string) (der, key []byte) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour),
	}
	if der, err = x509.CreateCertificate(rand.Reader, template, template, private.Public(), private); err != nil {
		t.Fatal(err)
	}
	if key, err = x509.MarshalPKCS8PrivateKey(private); err != nil {
		t.Fatal(err)
	}
	return der, key
}

func armour(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func wide(order binary.AppendByteOrder, text string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		data = order.AppendUint16(data, unit)
	}
	return string(data)
}

func TestAllCertificatesOfAFileAreRead(t *testing.T) {
	one, _ := certificate(t, "one")
	two, _ := certificate(t, "two")
	first, second := armour("CERTIFICATE", one), armour("CERTIFICATE", two)
	dos := strings.NewReplacer("\n", "\r\n")
	const mark = "\ufeff"
	for name, file := range map[string]string{
		"joined":                         first + second,
		"joined without a line end":      strings.TrimSpace(first) + second,
		"joined, each with a mark":       mark + first + mark + second,
		"CRLF":                           dos.Replace(first + second),
		"CR":                             strings.ReplaceAll(first+second, "\n", "\r"),
		"joined by copy":                 dos.Replace(first) + "\x1a" + dos.Replace(second) + "\x1a",
		"UTF-16":                         wide(binary.LittleEndian, mark+dos.Replace(first+second)),
		"UTF-16, big-endian":             wide(binary.BigEndian, mark+first+second),
		"UTF-16 without a mark":          wide(binary.LittleEndian, first+second),
		"two files of UTF-16":            wide(binary.LittleEndian, mark+first) + wide(binary.LittleEndian, mark+second),
		"UTF-16 appended to ASCII":       dos.Replace(first) + wide(binary.LittleEndian, dos.Replace(second)),
		"ASCII appended to UTF-16":       wide(binary.LittleEndian, mark+first) + second,
		"indented":                       strings.ReplaceAll("\n"+first+second, "\n", "\n    "),
		"on one line":                    strings.ReplaceAll(first+second, "\n", " "),
		"with \\n for line ends":         strings.ReplaceAll(first+second, "\n", `\n`),
		"dashes of a word processor":     strings.ReplaceAll(first+second, "-----", "\u2014\u2013"),
		"spaces of a web page":           strings.ReplaceAll(first+second, "\n", "\u00a0\n\u200b"),
		"with what OpenSSL says of them": "subject=CN = één\nissuer=CN=a-b\n\n" + first + "Certificate:\n    Data: 30:82:01\n" + second,
		"DER":                            string(one) + string(two),
		"DER, ended by copy":             string(one) + string(two) + "\x1a",
		"PEM behind DER":                 string(one) + second,
		"DER behind PEM":                 first + string(two),
	} {
		blocks, err := certfile.Read([]byte(file))
		if err != nil || len(blocks) != 2 {
			t.Errorf("%s: got %d blocks, %v", name, len(blocks), err)
			continue
		}
		if string(blocks[0].Bytes) != string(one) || string(blocks[1].Bytes) != string(two) || blocks[1].Type != certfile.Certificate {
			t.Errorf("%s: got other certificates", name)
		}
	}
}

func TestKeysAreRead(t *testing.T) {
	der, key := certificate(t, "one")
	old := "-----BEGIN EC PRIVATE KEY-----\r\nProc-Type: 4,ENCRYPTED\r\nDEK-Info: AES-128-CBC,00\r\n\r\nAAAA\r\n-----END EC PRIVATE KEY-----\r\n"
	for name, test := range map[string]struct{ file, want string }{
		"DER":                   {string(key), "PRIVATE KEY"},
		"beside a certificate":  {armour("PRIVATE KEY", key) + armour("CERTIFICATE", der), "PRIVATE KEY, CERTIFICATE"},
		"encrypted, old, CRLF":  {old, "EC PRIVATE KEY"},
		"nothing":               {"", "no PEM at all"},
		"something else":        {"0 is no DER\n", "no PEM at all"},
		"something else in DER": {"\x30\x03\x02\x01\x05", "no PEM at all"},
	} {
		blocks, err := certfile.Read([]byte(test.file))
		if got := certfile.Named(blocks); err != nil || got != test.want {
			t.Errorf("%s: got %s, %v", name, got, err)
		}
	}
	blocks, _ := certfile.Read([]byte(old))
	if got := blocks[0].Headers["Proc-Type"]; got != "4,ENCRYPTED" {
		t.Errorf("the header is %q", got)
	}
}

func TestWhatCannotBeReadIsNotPassedOver(t *testing.T) {
	one, _ := certificate(t, "one")
	first := armour("CERTIFICATE", one)
	for file, want := range map[string]string{
		first + first[:200]:                                    `part 2 has a "BEGIN CERTIFICATE" without its END: the file is cut off`,
		first[:200] + first:                                    `part 1 has a "BEGIN CERTIFICATE" without its END, or with something else than hyphens around it`,
		first + strings.Replace(first, "M", "…", 1):            "part 2, CERTIFICATE: this is not base64, so the file is damaged",
		first + strings.ReplaceAll(first, "-----", "\x97\x96"): `part 2 has a "BEGIN CERTIFICATE" without its END: the file is cut off`,
		strings.Replace(first, "END CERT", "END T", 1):         "part 1 begins as CERTIFICATE and ends as TIFICATE",
	} {
		if _, err := certfile.Read([]byte(file)); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// Whatever a file holds, reading it ends.
func FuzzRead(f *testing.F) {
	one, key := certificate(f, "one")
	f.Add([]byte(armour("CERTIFICATE", one)))
	f.Add(one)
	f.Add(key)
	f.Add([]byte("-----BEGIN A-----\nB: C\n\n-----END A-----"))
	f.Fuzz(func(t *testing.T, data []byte) {
		blocks, err := certfile.Read(data)
		if err == nil {
			_ = certfile.Named(blocks)
		}
	})
}
