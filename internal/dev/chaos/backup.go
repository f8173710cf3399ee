//go:build linux

package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/seaweed"
)

// The steps and checks of -backup.

const backupLocation = "s3://" + seaweed.Bucket + "/chaos"

// digest is the answer of GET /api/digest. Its numbers are kept as text, because sums have 64 bits.
type digest map[string]any

func (c *cluster) keyFile() string { return filepath.Join(c.work, "backup.key") }

// setUpBackup starts the store, and has all nodes send an encrypted backup to it.
func (c *cluster) setUpBackup(ctx context.Context) (err error) {
	host := "127.0.0.1"
	if c.network != nil {
		host = routerAddress
	}
	if c.store, err = seaweed.Start(ctx, filepath.Join(c.work, "seaweedfs"), host); err != nil {
		return err
	}
	for _, n := range c.all {
		n.env, n.Flags = c.store.Env(), append(n.Flags, "--backup-to", backupLocation, "--backup-key-file", c.keyFile())
	}
	key := make([]byte, 32)
	rand.Read(key)
	return os.WriteFile(c.keyFile(), hex.AppendEncode(nil, key), 0o600)
}

// breakBucket begins an outage, and lets it last until each group has tried an upload. Clients must not notice it.
func (r *run) breakBucket(outages ...seaweed.Outage) {
	outage := outages[r.rand.IntN(len(outages))]
	r.note("break the bucket: %v", outage)
	r.store.SetOutage(outage)
	r.pause(10*time.Second, 12*time.Second)
	r.awaitService()
}

// endBackup waits until the cluster is idle and says that the bucket has every record. It then disconnects the bucket, so that the backup
// ends there, and returns the digest of each group.
func (r *run) endBackup() (digests []digest) {
	r.await("the bucket to have every record", func(ctx context.Context) (err error) {
		r.store.SetOutage(seaweed.None)
		if digests, err = r.digests(ctx); err != nil {
			return err
		}
		var overview struct {
			Backup api.BackupStatus `json:"millrace_backup"`
		}
		if err := r.get(ctx, "/api/overview", &overview); err != nil {
			return err
		}
		if s := overview.Backup; s.NewestBase.IsZero() || !s.OldestUnsent.IsZero() || s.Gap || s.Problem != "" {
			return fmt.Errorf("the status is %+v", s)
		}
		r.store.SetOutage(seaweed.Disconnected)
		if again, err := r.digests(ctx); err != nil || !reflect.DeepEqual(again, digests) {
			return errors.Join(errors.New("the log still grows"), err)
		}
		return nil
	})
	return digests
}

func (r *run) digests(ctx context.Context) (all []digest, err error) {
	all = make([]digest, r.groups)
	for group := range all {
		err = errors.Join(err, r.get(ctx, fmt.Sprint("/api/digest?group=", group), &all[group]))
	}
	return all, err
}

func (r *run) get(ctx context.Context, path string, answer any) error {
	body, err := r.leader(0).Request(ctx, http.MethodGet, path, "")
	if err != nil {
		return err
	}
	return decode(body, answer)
}

func decode(text []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder.Decode(into)
}

// checkRestore deletes the data folders of the stopped nodes, restores one from the bucket, and compares its digests.
func (r *run) checkRestore(want []digest) error {
	for _, n := range r.all {
		r.erase(n, n.Dir)
	}
	r.store.SetOutage(seaweed.None)
	if _, err := r.restore("--verify"); err != nil {
		return err
	}
	out, err := r.restore("--data", filepath.Join(r.work, "restored"), "--json")
	if err != nil {
		return err
	}
	var restored struct{ Groups []struct{ Digest digest } }
	if err := decode(out, &restored); err != nil || len(restored.Groups) != len(want) {
		return errors.Join(fmt.Errorf("want %d restored groups, got %s", len(want), out), err)
	}
	for group, got := range restored.Groups {
		if !reflect.DeepEqual(got.Digest, want[group]) {
			return fmt.Errorf("group %d was restored with the digest\n%v, but had\n%v", group, got.Digest, want[group])
		}
		r.print("group %d was restored up to record %v with an equal digest", group, got.Digest["record"])
	}
	return nil
}

// restore runs `millrace restore`, and returns its output.
func (r *run) restore(flags ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(r.ctx, r.timeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, r.program, append([]string{"restore", backupLocation, "--key-file", r.keyFile()}, flags...)...)
	cmd.Env, cmd.Stderr = r.store.Env(), &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%v: %w\n%s%s", cmd, err, out, &stderr)
	}
	return out, nil
}
