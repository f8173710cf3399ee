package certfile_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/pem"
	"fmt"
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
		"joined":                    first + second,
		"joined without a line end": strings.TrimSpace(first) + second,
		"joined, each with a mark":  mark + first + mark + second,
		"CRLF":                      dos.Replace(first + second),
		"joined by copy":            dos.Replace(first) + "\x1a" + dos.Replace(second) + "\x1a",
		"UTF-16":                    wide(binary.LittleEndian, mark+dos.Replace(first+second)),
		"UTF-16, big-endian":        wide(binary.BigEndian, mark+first+second),
		"two files of UTF-16":       wide(binary.LittleEndian, mark+first) + wide(binary.LittleEndian, mark+second),
		"with comments":             "# BEGIN MANAGED BLOCK\nsubject=CN = één\n\n" + first + "Certificate:\n    Data: 30:82:01\n" + second + "# END MANAGED BLOCK\n",
		"DER":                       string(one) + string(two),
	} {
		if got, err := certfile.Chain("f", []byte(file)); err != nil || string(got) != first+second {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}

func TestKeysAreRead(t *testing.T) {
	der, key := certificate(t, "one")
	want := armour("PRIVATE KEY", key)
	for _, file := range []string{string(key), armour("CERTIFICATE", der) + want, armour("EC PARAMETERS", []byte{1}) + want} {
		if got, err := certfile.Key("f", []byte(file)); err != nil || string(got) != want {
			t.Errorf("%q: got %q, %v", file, got, err)
		}
	}
	for file, want := range map[string]string{
		"-----BEGIN EC PRIVATE KEY-----\r\nProc-Type: 4,ENCRYPTED\r\nDEK-Info: AES-128-CBC,00\r\n\r\nAAAA\r\n-----END EC PRIVATE KEY-----\r\n": "f is encrypted",
		"":          "f holds no unencrypted private key in PEM or DER",
		string(der): "f holds no unencrypted private key in PEM or DER",
		want[:60]:   "f: line 1: the PEM block is damaged",
	} {
		if _, err := certfile.Key("f", []byte(file)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", file, err, want)
		}
	}
}

func TestAnUnreadableCertificateIsNeverSkipped(t *testing.T) {
	der, _ := certificate(t, "one")
	good := armour("CERTIFICATE", der)
	second := fmt.Sprintf("f: line %d: the PEM block is damaged", 1+strings.Count(good, "\n"))
	const first, notPEM, neither = "f: line 1: the PEM block is damaged", "f: some of the file is not PEM in UTF-8", "f holds no valid certificate in PEM or DER"
	for name, test := range map[string]struct{ file, want string }{
		"cut off":                    {good + good[:200], second},
		"cut off, and another":       {good[:200] + good, first},
		"not base64":                 {good + strings.Replace(good, "M", "…", 1) + good, second},
		"another END":                {strings.Replace(good, "END CERT", "END T", 1) + good, first},
		"dashes of a word processor": {good + strings.ReplaceAll(good, "-----", "\u2014\u2013"), second},
		"indented":                   {good + strings.ReplaceAll(good, "\n", "\n    "), second},
		"on one line":                {good + strings.ReplaceAll(good, "\n", " "), second},
		"with \\n for line ends":     {good + strings.ReplaceAll(good, "\n", `\n`), second},
		"CR":                         {good + strings.ReplaceAll(good, "\n", "\r"), second},
		"no BEGIN":                   {good + good[30:], notPEM},
		"UTF-16 without a mark":      {wide(binary.LittleEndian, good), notPEM},
		"UTF-32":                     {wide(binary.LittleEndian, "\ufeff"+wide(binary.LittleEndian, good)), notPEM},
		"UTF-16 after ASCII":         {good + wide(binary.LittleEndian, good), notPEM},
		"ASCII after UTF-16":         {wide(binary.LittleEndian, "\ufeff"+good) + good, notPEM},
		"PEM after DER":              {string(der) + good, notPEM},
		"DER after PEM":              {good + string(der), notPEM},
		"DER, cut off":               {string(der) + string(der[:100]), neither},
	} {
		if _, err := certfile.Certificates("f", []byte(test.file)); err == nil || !strings.HasPrefix(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %s", name, err, test.want)
		}
	}
}

// Any file gives a certificate or an error.
func FuzzCertificates(f *testing.F) {
	one, key := certificate(f, "one")
	f.Add([]byte(armour("CERTIFICATE", one)))
	f.Add(one)
	f.Add(key)
	f.Add([]byte("-----BEGIN KEY-----\nB: C\n\n-----END KEY-----"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if got, err := certfile.Certificates("f", data); (err == nil) == (len(got) == 0) {
			t.Errorf("got %d certificates and error %v", len(got), err)
		}
	})
}
