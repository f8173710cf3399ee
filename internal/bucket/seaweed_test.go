//go:build linux

package bucket

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/dev/seaweed"
)

func TestSeaweedFSKeepsTheContract(t *testing.T) {
	lane.Nightly(t, "needs SeaweedFS")
	store, err := seaweed.Start(t.Context(), t.TempDir(), "127.0.0.1")
	must(t, err)
	defer store.Close()
	t.Run("without versioning", func(t *testing.T) { checkSeaweedFS(t, store) })

	config := Config{Endpoint: store.Endpoint, AccessKey: seaweed.AccessKey, SecretKey: seaweed.SecretKey}
	older := open(t, "s3://"+seaweed.Bucket+"/older", config)
	must(t, older.Put(t.Context(), "a/1", []byte("first")))
	for _, name := range []string{"b/1", "b/2", "c/1"} {
		must(t, older.Put(t.Context(), name, []byte("first")))
	}
	must(t, Check(t.Context(), older))
	if older.Versioned() {
		t.Error("a bucket without versioning counts as versioned")
	}
	must(t, store.EnableVersioning(t.Context()))
	t.Run("with versioning", func(t *testing.T) { checkSeaweedFS(t, store) })
	t.Run("an object from before versioning", func(t *testing.T) {
		wantNames(t, older, "a/", "", "a/1")
		wantReusable(t, older, "a/1")
	})
	t.Run("a purge", func(t *testing.T) {
		must(t, older.Put(t.Context(), "b/3", []byte("later")))
		for _, name := range []string{"b/1", "b/3", "c/1"} {
			must(t, older.Delete(t.Context(), name))
		}
		must(t, older.Purge(t.Context(), "b/"))
		wantNames(t, older, "b/", "", "b/2")
		for prefix, want := range map[string]string{"older/b/": "older/b/2", "older/c/": "older/c/1"} {
			if got, err := store.Versions(t.Context(), prefix); err != nil || !slices.Equal(got, []string{want}) {
				t.Errorf("got the versions %q and error %v, want %s", got, err, want)
			}
		}
	})
}

func checkSeaweedFS(t *testing.T, store *seaweed.Store) {
	const location = "s3://" + seaweed.Bucket + "/"
	config := Config{Endpoint: store.Endpoint, AccessKey: seaweed.AccessKey, SecretKey: seaweed.SecretKey}
	for name, test := range contract {
		t.Run(name, func(t *testing.T) { test(t, open(t, location+rand.Text(), config)) })
	}
	t.Run("more than one page", func(t *testing.T) {
		b, all := open(t, location+rand.Text(), config), make([]string, 1010)
		for i := range all {
			all[i] = fmt.Sprintf("line/0/log/%04d", i)
			must(t, b.Put(t.Context(), all[i], []byte("x")))
		}
		wantNames(t, b, "", "", all...)
		wantNames(t, b, "line/0/log/", all[2], all[3:]...)
		must(t, b.Put(t.Context(), "line/0/log/sub/x", nil))
		all = append(all, "line/0/log/sub/x")
		deleted := 0
		for _, end := range []int{5, 1005} { // a few delete markers, and more than a page of them
			for ; deleted < end; deleted++ {
				must(t, b.Delete(t.Context(), all[deleted]))
			}
			for _, b := range []Bucket{b, open(t, b.String(), config)} { // the second has not seen a put or deletion
				wantNames(t, b, "", "", all[end:]...)
				wantNames(t, b, "line/0/log/", all[2], all[end:]...)
				wantNames(t, b, "line/", all[1007], all[1008:]...)
				if got, err := b.Folders(t.Context(), "line/0/log"); err != nil || !slices.Equal(got, []string{"sub"}) {
					t.Errorf("got the folders %q and error %v, want sub", got, err)
				}
			}
		}
	})
	t.Run("a lost reply", func(t *testing.T) {
		b := open(t, location+rand.Text(), config)
		store.SetOutage(seaweed.LostReplies)
		wantError(t, b.Put(t.Context(), "a", []byte("x")), "cannot reach")
		store.SetOutage(seaweed.None)
		if err := b.Put(t.Context(), "a", []byte("x")); !errors.Is(err, ErrExists) {
			t.Errorf("got error %v, want ErrExists", err)
		}
	})
	t.Run("bad input", func(t *testing.T) {
		for _, config.Region = range []string{"", "us-east-1"} {
			wrongKey, wrongSecret := config, config
			wrongKey.AccessKey, wrongSecret.SecretKey = secret, secret
			for b, cause := range map[Bucket]string{
				open(t, location, wrongKey):       "wrong credentials",
				open(t, location, wrongSecret):    "wrong credentials",
				open(t, "s3://missing/a", config): `bucket "missing" does not exist`,
			} {
				wantError(t, Check(t.Context(), b), cause)
				_, err := b.Folders(t.Context(), "")
				wantError(t, err, cause)
			}
		}
	})
}
