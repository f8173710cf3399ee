package bucket

import (
	"crypto/hmac"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// An imitation is a store in memory. It behaves as the documentation of a real one and public reports say.
type imitation struct {
	// vet returns the refusal of a put, if any, and whether the store would keep an existing object.
	vet func(r *http.Request) (refusal http.HandlerFunc, conditional bool)

	mu      sync.Mutex
	objects map[string][]byte
}

func imitate(t *testing.T, vet func(*http.Request) (http.HandlerFunc, bool), config Config) Bucket {
	server := httptest.NewServer(&imitation{vet: vet, objects: map[string][]byte{}})
	t.Cleanup(server.Close)
	config.Endpoint, config.Region, config.AccessKey, config.SecretKey = server.URL, "auto", "key", secret
	return open(t, "s3://backups/p", config)
}

func (m *imitation) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	m.mu.Lock()
	defer m.mu.Unlock()
	key := strings.TrimPrefix(r.URL.Path, "/backups/")
	data, exists := m.objects[key]
	switch {
	case key == "":
		m.list(w, r.FormValue("prefix"), r.FormValue("delimiter") != "")
	case r.Method == http.MethodDelete:
		delete(m.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodPut:
		sum := md5.Sum(body)
		switch refusal, conditional := m.vet(r); {
		case refusal != nil:
			refusal(w, r)
		case !has(r, "X-Amz-Checksum-Crc32c") && r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]):
			refuse(400, "BadDigest")(w, r)
		case conditional && exists:
			refuse(412, "PreconditionFailed")(w, r)
		default:
			m.objects[key] = body
		}
	case exists:
		w.Header().Set("Last-Modified", "Mon, 28 Dec 2026 09:30:00 GMT")
		w.Write(data)
	default:
		refuse(404, "NoSuchKey")(w, r)
	}
}

func (m *imitation) list(w io.Writer, prefix string, folders bool) {
	io.WriteString(w, "<ListBucketResult>")
	for _, key := range slices.Sorted(maps.Keys(m.objects)) {
		rest, wanted := strings.CutPrefix(key, prefix)
		if folder, _, deep := strings.Cut(rest, "/"); wanted && deep && folders {
			fmt.Fprintf(w, "<CommonPrefixes><Prefix>%s%s/</Prefix></CommonPrefixes>", prefix, folder)
		} else if wanted {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(m.objects[key]))
		}
	}
	io.WriteString(w, "</ListBucketResult>")
}

// has reports whether the name of a header begins with prefix.
func has(r *http.Request, prefix string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(r.Header)), func(name string) bool { return strings.HasPrefix(name, prefix) })
}

func amazon(r *http.Request) (http.HandlerFunc, bool) {
	if !strings.HasPrefix(r.Header.Get("Authorization"), "AWS4-") {
		return refuse(400, "InvalidArgument"), false
	}
	return nil, has(r, "If-None-Match")
}

// unless is amazon, but refuses the puts that have a header.
func unless(header string, refusal http.HandlerFunc) func(*http.Request) (http.HandlerFunc, bool) {
	return func(r *http.Request) (http.HandlerFunc, bool) {
		if has(r, header) {
			return refusal, false
		}
		return amazon(r)
	}
}

func garage(r *http.Request) (http.HandlerFunc, bool) {
	refusal, _ := amazon(r)
	return refusal, false
}

func cloudStorage(r *http.Request) (http.HandlerFunc, bool) {
	switch {
	case !has(r, "X-Goog-"):
		return garage(r)
	case has(r, "X-Amz-"):
		return refuse(400, "ExcessHeaderValues"), false
	case !signedForGoogle(r):
		return refuse(403, "SignatureDoesNotMatch"), false
	}
	return nil, r.Header.Get("X-Goog-If-Generation-Match") == "0"
}

// signedForGoogle checks the signature against the request as it has arrived.
func signedForGoogle(r *http.Request) bool {
	auth := regexp.MustCompile(`^GOOG4-HMAC-SHA256 Credential=key/((\d{8})/(\w+)/storage/goog4_request), SignedHeaders=(.*), Signature=(\w+)$`).
		FindStringSubmatch(r.Header.Get("Authorization"))
	if auth == nil {
		return false
	}
	r.Header.Set("Host", r.Host)
	canonical, signed := "PUT\n"+r.RequestURI+"\n\n", strings.Split(auth[4], ";")
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if name = strings.ToLower(name); slices.Contains(signed, name) || strings.HasPrefix(name, "x-goog-") {
			canonical += name + ":" + r.Header.Get(name) + "\n"
		}
	}
	canonical += "\n" + auth[4] + "\n" + r.Header.Get("X-Goog-Content-Sha256")
	mac := func(key []byte, text string) []byte {
		h := hmac.New(sha256.New, key)
		io.WriteString(h, text)
		return h.Sum(nil)
	}
	key := mac(mac(mac(mac([]byte("GOOG4"+secret), auth[2]), auth[3]), "storage"), "goog4_request")
	text := fmt.Sprintf("GOOG4-HMAC-SHA256\n%s\n%s\n%x", r.Header.Get("X-Goog-Date"), auth[1], sha256.Sum256([]byte(canonical)))
	return fmt.Sprintf("%x", mac(key, text)) == auth[5]
}

// demanding imitates a bucket whose policy denies puts without this encryption.
func demanding(encryption, key string) func(*http.Request) (http.HandlerFunc, bool) {
	return func(r *http.Request) (http.HandlerFunc, bool) {
		if r.Header.Get("X-Amz-Server-Side-Encryption") != encryption || r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id") != key {
			return refuse(403, "AccessDenied"), false
		}
		return amazon(r)
	}
}

func TestImitatedStoresKeepTheContract(t *testing.T) {
	for name, store := range map[string]struct {
		vet     func(*http.Request) (http.HandlerFunc, bool)
		config  Config
		dialect dialect
		advice  string // without the configuration
	}{
		"Amazon S3":              {vet: amazon},
		"a needless opt-in":      {vet: amazon, config: Config{Unconditional: true}},
		"Google Cloud Storage":   {vet: cloudStorage, dialect: google},
		"Cloudflare R2":          {vet: unless("X-Amz-Checksum-", refuse(501, "NotImplemented")), dialect: withMD5},
		"Cloudflare R2 with 500": {vet: unless("X-Amz-Checksum-", refuse(500, "InternalError")), dialect: withMD5},
		"Backblaze B2":           {unless("If-None-Match", refuse(501, "NotImplemented")), Config{Unconditional: true}, unconditional, "--backup-unconditional"},
		"Garage":                 {garage, Config{Unconditional: true}, unconditional, "--backup-unconditional"},
		"a policy for AES256":    {demanding("AES256", ""), Config{Encryption: "AES256"}, standard, "--backup-sse"},
		"a policy for a KMS key": {demanding("aws:kms", "alias/mq"), Config{KMSKey: "alias/mq"}, standard, "--backup-sse"},
	} {
		t.Run(name, func(t *testing.T) {
			if store.advice != "" {
				wantError(t, Check(t.Context(), imitate(t, store.vet, Config{})), store.advice)
			}
			for name, test := range contract {
				if store.dialect == unconditional && name == "one of several writers wins" { // the risk that the user has accepted
					continue
				}
				b := imitate(t, store.vet, store.config)
				must(t, Check(t.Context(), b))
				if got := dialect(b.(*s3).dialect.Load()); got != store.dialect {
					t.Fatalf("got dialect %d, want %d", got, store.dialect)
				}
				t.Run(name, func(t *testing.T) { test(t, b) })
			}
		})
	}
}

func TestAnOutageDoesNotMakePutsUnconditional(t *testing.T) {
	b := imitate(t, unless("If-None-Match", refuse(503, "SlowDown")), Config{Unconditional: true})
	wantError(t, Check(t.Context(), b), "SlowDown")
}

func TestBadEncryptionSettingsAreRefused(t *testing.T) {
	for cause, config := range map[string]Config{"is not AES256": {Encryption: "yes"}, "a KMS key needs": {Encryption: "AES256", KMSKey: "k"}} {
		_, err := Open("s3://backups", config)
		wantError(t, err, cause)
	}
	_, err := Open(t.TempDir(), Config{Encryption: "AES256"})
	wantError(t, err, "not a folder")
}
