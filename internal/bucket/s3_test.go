package bucket

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// mock starts a store that gives these replies in turn, and then repeats the last.
func mock(t *testing.T, replies ...http.HandlerFunc) Config {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			return
		}
		w.Header().Set("Last-Modified", "Mon, 28 Dec 2026 09:30:00 GMT")
		replies[min(int(requests.Add(1)), len(replies))-1](w, r)
	}))
	t.Cleanup(server.Close)
	return Config{Endpoint: server.URL, Region: "us-east-1", AccessKey: "key", SecretKey: secret}
}

func mocked(t *testing.T, replies ...http.HandlerFunc) Bucket {
	return open(t, "s3://backups/p/", mock(t, replies...))
}

func accept(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "data") }

func disconnect(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func refuse(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message><Region>eu-west-1</Region></Error>", code, secret)
	}
}

func TestErrorsNameTheirCause(t *testing.T) {
	for cause, reply := range map[string]http.HandlerFunc{
		"does not know the access key":    refuse(403, "InvalidAccessKeyId"),
		"wrong credentials: the secret":   refuse(403, "SignatureDoesNotMatch"),
		"access denied":                   refuse(403, "AccessDenied"),
		`bucket "backups" does not exist`: refuse(404, "NoSuchBucket"),
		"wrong region":                    refuse(301, "PermanentRedirect"),
		"set AWS_REGION to eu-west-1":     refuse(400, "AuthorizationHeaderMalformed"),
		"SlowDown":                        refuse(503, "SlowDown"),
		"cannot reach 127.0.0.1":          disconnect,
	} {
		b := mocked(t, reply)
		_, get := b.Get(t.Context(), "a")
		_, list := names(t.Context(), b, "", "")
		_, folders := b.Folders(t.Context(), "")
		for _, err := range []error{get, list, folders, Check(t.Context(), b), b.Put(t.Context(), "a", nil), b.Delete(t.Context(), "a")} {
			wantError(t, err, cause)
		}
	}
}

func TestAClosedConnectionIsReportedInOurWords(t *testing.T) {
	_, err := mocked(t, disconnect).Get(t.Context(), "a")
	wantError(t, err, "the connection was closed without a reply")
}

func listing(key string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "<ListBucketResult><Contents><Key>%s</Key></Contents></ListBucketResult>", key)
	}
}

func TestOnlyTheListingProvesThatAnObjectIsMissing(t *testing.T) {
	if data, err := mocked(t, http.NotFound, listing("p/a"), accept).Get(t.Context(), "a"); string(data) != "data" {
		t.Errorf("after one 404: got %q and error %v", data, err)
	}
	if _, err := mocked(t, http.NotFound).Get(t.Context(), "a"); err == nil || errors.Is(err, ErrNotFound) {
		t.Errorf("behind a proxy without a route: got error %v", err)
	}
	if _, err := mocked(t, http.NotFound, listing("p/ab")).Get(t.Context(), "a"); !errors.Is(err, ErrNotFound) {
		t.Errorf("got error %v, want ErrNotFound", err)
	}
}

func TestAWebPageIsNotAnEmptyBucket(t *testing.T) {
	b := mocked(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html><body>Welcome</body></html>") })
	_, err := b.Folders(t.Context(), "")
	wantError(t, err, "not an S3 listing")
}

func TestRequestsOutlastBriefFailures(t *testing.T) {
	for _, first := range []http.HandlerFunc{disconnect, refuse(503, "SlowDown"), refuse(409, "ConditionalRequestConflict")} {
		must(t, mocked(t, first, accept).Put(t.Context(), "a", []byte("data")))
		if err := mocked(t, first, refuse(412, "PreconditionFailed")).Put(t.Context(), "a", []byte("data")); !errors.Is(err, ErrExists) {
			t.Errorf("got error %v, want ErrExists", err)
		}
	}
}

func TestOnlyWholeDownloadsCount(t *testing.T) {
	promise := func(size int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", fmt.Sprint(size))
			io.WriteString(w, "da")
		}
	}
	if data, err := mocked(t, promise(4), accept).Get(t.Context(), "a"); string(data) != "data" {
		t.Errorf("got %q and error %v", data, err)
	}
	for size, cause := range map[int]string{4: "broke off", 3 << 30: "larger than 2 GiB"} {
		_, err := mocked(t, promise(size)).Get(t.Context(), "a")
		wantError(t, err, cause)
	}
}

func TestAHungStoreTimesOut(t *testing.T) {
	defer func(usual time.Duration) { stallTimeout = usual }(stallTimeout)
	stallTimeout = 20 * time.Millisecond
	b := mocked(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet { // it hangs in the middle of the reply
			w.(http.Flusher).Flush()
		}
		<-r.Context().Done()
	})
	_, get := b.Get(t.Context(), "a")
	_, list := names(t.Context(), b, "", "")
	if put := b.Put(t.Context(), "a", []byte("data")); get == nil || list == nil || put == nil {
		t.Errorf("got errors %v, %v and %v", get, list, put)
	}
}

func TestListingsFollowAllPages(t *testing.T) {
	page := func(token, key, next string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.FormValue("continuation-token") != token || r.FormValue("prefix") != "p/log/" || r.FormValue("start-after") != "p/log/1" {
				t.Errorf("unexpected request %s", r.URL)
			}
			fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>%s</NextContinuationToken>"+
				"<Contents><Key>%s</Key></Contents></ListBucketResult>", next != "", next, key)
		}
	}
	first := page("", "p/log/2", "x")
	wantNames(t, mocked(t, first, page("x", "p/log/3/", "y"), page("y", "p/log/4", "")), "log/", "log/1", "log/2", "log/4")
	_, err := names(t.Context(), mocked(t, first, disconnect), "log/", "log/1")
	wantError(t, err, "cannot reach")
}

func TestKeysComeFromTheFileOrTheEnvironment(t *testing.T) {
	signedBy := func(key string) http.HandlerFunc {
		return func(_ http.ResponseWriter, r *http.Request) {
			if got := r.Header.Get("Authorization"); !strings.Contains(got, "Credential="+key+"/") || !strings.Contains(got, "/eu-west-1/") {
				t.Errorf("got %q, want the key %s", got, key)
			}
		}
	}
	file := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_ENDPOINT_URL", mock(t, signedBy("file"), signedBy("variable")).Endpoint)
	wantError(t, Check(t.Context(), open(t, "s3://backups", Config{})), "no credentials")

	t.Setenv("AWS_REGION", "eu-west-1")
	b := open(t, "s3://backups", Config{})
	for _, text := range []string{"[default]\n", "[default]\n" + secret} {
		must(t, os.WriteFile(file, []byte(text), 0o600))
		wantError(t, Check(t.Context(), b), "no credentials")
	}
	must(t, os.WriteFile(file, []byte("[default]\naws_access_key_id = file\naws_secret_access_key = "+secret), 0o600))
	must(t, b.Put(t.Context(), "a", nil))

	t.Setenv("AWS_ACCESS_KEY_ID", "variable")
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	must(t, open(t, "s3://backups", Config{}).Put(t.Context(), "a", nil))
}

func TestHTTPSTrustsAPrivateCAAndChecksTheName(t *testing.T) {
	data := strings.Repeat("data", 50_000)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			http.ServeContent(w, r, "", time.Now(), strings.NewReader(data))
		} else if got, _ := io.ReadAll(r.Body); string(got) != data || r.Header.Get("X-Amz-Content-Sha256") != "UNSIGNED-PAYLOAD" {
			t.Errorf("want the plain data without a SHA-256, got %d bytes with %v", len(got), r.Header)
		}
	}))
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	at := func(endpoint string) Bucket {
		return open(t, "s3://backups", Config{Endpoint: endpoint, Region: "us-east-1", AccessKey: "key", SecretKey: secret})
	}

	wantError(t, Check(t.Context(), at(server.URL)), "set AWS_CA_BUNDLE")
	t.Setenv("AWS_CA_BUNDLE", ca)
	must(t, at(server.URL).Put(t.Context(), "a", []byte(data)))
	if got, err := at(server.URL).Get(t.Context(), "a"); string(got) != data {
		t.Errorf("got %d bytes and error %v", len(got), err)
	}
	wantError(t, Check(t.Context(), at(strings.Replace(server.URL, "127.0.0.1", "localhost", 1))), "failed to verify certificate")
}
