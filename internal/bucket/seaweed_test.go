//go:build linux

package bucket

import (
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/seaweed"
)

var withSeaweedFS = flag.Bool("seaweedfs", false, "also test against a real SeaweedFS")

func TestSeaweedFSKeepsTheContract(t *testing.T) {
	if !*withSeaweedFS {
		t.Skip("run 'make backups'")
	}
	store, err := seaweed.Start(t.Context(), t.TempDir(), "127.0.0.1")
	must(t, err)
	defer store.Close()
	const location = "s3://" + seaweed.Bucket + "/"
	config := Config{Endpoint: store.Endpoint, AccessKey: seaweed.AccessKey, SecretKey: seaweed.SecretKey}
	for name, test := range contract {
		t.Run(name, func(t *testing.T) { test(t, open(t, location+rand.Text(), config)) })
	}
	t.Run("more than one page", func(t *testing.T) {
		b, all := open(t, location+"pages", config), make([]string, 1010)
		for i := range all {
			all[i] = fmt.Sprintf("line/0/log/%04d", i)
			must(t, b.Put(t.Context(), all[i], []byte("x")))
		}
		wantNames(t, b, "", "", all...)
		wantNames(t, b, "line/0/log/", all[2], all[3:]...)
	})
	t.Run("a lost reply", func(t *testing.T) {
		b := open(t, location+"lost", config)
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
