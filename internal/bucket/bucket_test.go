package bucket

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"
)

// secret is in no error.
const secret = "hunter2"

// TestMain hides the developer's own keys and roles.
func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			os.Unsetenv(name)
		}
	}
	os.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	os.Setenv("AWS_CONFIG_FILE", os.DevNull)
	minio.DefaultRetryUnit = 1
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, cause string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), secret) {
		t.Errorf("got error %v, want %q and no secret", err, cause)
	}
}

func open(t *testing.T, location string, config Config) Bucket {
	t.Helper()
	b, err := Open(location, config)
	must(t, err)
	return b
}

func names(ctx context.Context, b Bucket, prefix, after string) (all []string, err error) {
	for object, err := range b.List(ctx, prefix, after) {
		if err != nil {
			return all, err
		}
		all = append(all, object.Name)
	}
	return all, nil
}

func wantNames(t *testing.T, b Bucket, prefix, after string, want ...string) {
	t.Helper()
	if got, err := names(t.Context(), b, prefix, after); err != nil || !slices.Equal(got, want) {
		t.Errorf("%q after %q: got %q and error %v, want %q", prefix, after, got, err, want)
	}
}

// wantReusable checks that the name of an existing object can be put again after each deletion, and only then.
func wantReusable(t *testing.T, b Bucket, name string) {
	t.Helper()
	for _, data := range []string{"second", "the third"} {
		if err := b.Put(t.Context(), name, []byte("other")); !errors.Is(err, ErrExists) {
			t.Errorf("put before the deletion: %v", err)
		}
		must(t, b.Delete(t.Context(), name))
		wantNames(t, b, name, "")
		must(t, b.Put(t.Context(), name, []byte(data)))
		if got, err := b.Get(t.Context(), name); err != nil || string(got) != data {
			t.Errorf("got %q and error %v, want %q", got, err, data)
		}
		wantNames(t, b, name, "", name)
		for got := range b.List(t.Context(), name, "") {
			if got.Size != int64(len(data)) {
				t.Errorf("listed %v, want the size of %q", got, data)
			}
		}
	}
}

// contract is what every kind of bucket must do. Each test gets an empty one.
var contract = map[string]func(*testing.T, Bucket){
	"objects return unchanged until they are deleted": func(t *testing.T, b Bucket) {
		for _, size := range []int{0, 1, 5 << 20} {
			name, data := fmt.Sprint("a b/ü+", size), make([]byte, size)
			rand.Read(data)
			must(t, b.Put(t.Context(), name, data))
			if err := b.Put(t.Context(), name, []byte("other")); !errors.Is(err, ErrExists) {
				t.Errorf("second put: %v", err)
			}
			if got, err := b.Get(t.Context(), name); err != nil || !bytes.Equal(got, data) {
				t.Errorf("got %d bytes and error %v, want the %d that were put", len(got), err, size)
			}
			for got, err := range b.List(t.Context(), "", "") {
				if got != (Object{Name: name, Size: int64(size)}) {
					t.Errorf("listed %v with error %v", got, err)
				}
			}
			must(t, b.Delete(t.Context(), name))
			must(t, b.Delete(t.Context(), name))
			if _, err := b.Get(t.Context(), name); !errors.Is(err, ErrNotFound) {
				t.Errorf("get after delete: %v", err)
			}
		}
	},
	"one of several writers wins": func(t *testing.T, b Bucket) {
		var writers sync.WaitGroup
		var winners atomic.Uint32
		for i := range 8 {
			writers.Go(func() {
				if err := b.Put(t.Context(), "log/1", []byte{1 << i}); err == nil {
					winners.Or(1 << i)
				} else if !errors.Is(err, ErrExists) {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		if got, err := b.Get(t.Context(), "log/1"); !bytes.Equal(got, []byte{byte(winners.Load())}) {
			t.Errorf("got %08b and error %v, but the winners are %08b", got, err, winners.Load())
		}
	},
	"listings are sorted and filtered": func(t *testing.T, b Bucket) {
		all := []string{"a/1/log/10", "a/1/log/11", "a/1/log/20", "a/10/log/10", "a/2/base", "a/id", "b/id"}
		for _, name := range slices.Backward(all) {
			must(t, b.Put(t.Context(), name, []byte("x")))
		}
		wantNames(t, b, "", "", all...)
		wantNames(t, b, "a/1/", "", all[:3]...)
		wantNames(t, b, "a/1/log/1", "", all[:2]...)
		wantNames(t, b, "a/1/log/", "a/1/log/10", all[1:3]...)
		wantNames(t, b, "a/1/log/", "a/1/log/15", all[2])
		wantNames(t, b, "", "a/1/log/11", all[2:]...)
		wantNames(t, b, "c/", "")
		for prefix, want := range map[string][]string{"": {"a", "b"}, "a": {"1", "10", "2"}, "a/1/": {"log"}, "c/": nil} {
			if got, err := b.Folders(t.Context(), prefix); err != nil || !slices.Equal(got, want) {
				t.Errorf("folders in %q: got %q and error %v, want %q", prefix, got, err, want)
			}
		}
	},
	"a deleted name can be used again": func(t *testing.T, b Bucket) {
		must(t, b.Put(t.Context(), "a/1", []byte("first")))
		wantReusable(t, b, "a/1")
	},
	"listings leave out deleted objects": func(t *testing.T, b Bucket) {
		kept, deleted := []string{"a/1", "a/10", "a/3", "c/2/x"}, []string{"a/0", "a/2", "a/4", "b/1", "c/1/x"}
		for _, name := range slices.Concat(kept, deleted) {
			must(t, b.Put(t.Context(), name, []byte("x")))
		}
		for _, name := range append(deleted, "d/never put") {
			must(t, b.Delete(t.Context(), name))
		}
		wantNames(t, b, "", "", kept...)
		wantNames(t, b, "a/", "a/1", kept[1:3]...)
		wantNames(t, b, "", "a/2", kept[2:]...)
		wantNames(t, b, "b/", "")
		for prefix, want := range map[string][]string{"": {"a", "c"}, "c": {"2"}} {
			got, err := b.Folders(t.Context(), prefix)
			got = slices.DeleteFunc(got, func(name string) bool { return name == "b" || name == "d" || name == "1" }) // empty ones may stay
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("folders in %q: got %q and error %v, want %q", prefix, got, err, want)
			}
		}
	},
	"a cancelled listing does not look complete": func(t *testing.T, b Bucket) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := names(ctx, b, "", "")
		wantError(t, err, "canceled")
		_, err = b.Folders(ctx, "")
		wantError(t, err, "canceled")
	},
	"the check passes": func(t *testing.T, b Bucket) { must(t, Check(t.Context(), b)) },
	"names stay inside": func(t *testing.T, b Bucket) {
		for _, name := range []string{"", ".", "../x", "a//b"} {
			_, err := b.Get(t.Context(), name)
			for _, err := range []error{err, b.Put(t.Context(), name, nil), b.Delete(t.Context(), name)} {
				wantError(t, err, "not a valid object name")
			}
		}
	},
}

func TestFolderKeepsTheContract(t *testing.T) {
	for name, test := range contract {
		t.Run(name, func(t *testing.T) { test(t, open(t, filepath.Join(t.TempDir(), "new", "folder"), Config{})) })
	}
}

func TestBadLocationsAreRefusedWithoutBeingQuoted(t *testing.T) {
	for location, cause := range map[string]string{
		"":                                  "or a folder",
		"s3:/backups":                       "or a folder",
		"https://key:hunter2@store/backups": "AWS_ENDPOINT_URL",
		"s3://key:hunter2@backups":          "without keys",
		"s3://key:a/hunter2@backups":        "without keys",
		"s3://backups/a?secret=hunter2":     "without keys",
		"s3://":                             "3 to 63",
		"s3://backups/a/../b":               "the prefix",
		"s3://backups--usw2-az1--x-s3":      "directory bucket",
	} {
		_, err := Open(location, Config{})
		wantError(t, err, cause)
	}
	for _, endpoint := range []string{"store:9000", "http://key:hunter2@store", "http://store/hunter2", "http://key:hunter2"} {
		_, err := Open("s3://backups", Config{Endpoint: endpoint})
		wantError(t, err, "AWS_ENDPOINT_URL must be")
	}
	_, err := Open("s3://backups", Config{SecretKey: secret})
	wantError(t, err, "set both")
}
