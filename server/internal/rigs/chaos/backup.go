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

// The steps and checks of -backup and -backup-folder.

// digest is the answer of GET /api/digest. Its numbers are kept as text, because sums have 64 bits.
type digest map[string]any

// record returns the last record that the digest covers.
func (d digest) record() int64 {
	text, _ := d["record"].(json.Number)
	n, _ := text.Int64()
	return n
}

func (c *cluster) keyFile() string { return filepath.Join(c.work, "backup.key") }

// setUpBackup has all nodes send an encrypted backup to a new store or folder.
func (c *cluster) setUpBackup(ctx context.Context, toFolder bool) (err error) {
	if toFolder {
		err = c.setUpFolder()
	} else {
		err = c.startStore(ctx)
	}
	if err != nil {
		return err
	}
	for _, n := range c.all {
		n.env, n.Flags = c.backupEnv, append(n.Flags, "--backup-to", c.backupTo, "--backup-key-file", c.keyFile())
	}
	key := make([]byte, 32)
	rand.Read(key)
	return os.WriteFile(c.keyFile(), hex.AppendEncode(nil, key), 0o600)
}

func (c *cluster) startStore(ctx context.Context) (err error) {
	host := "127.0.0.1"
	if c.network != nil {
		host = routerAddress
	}
	if c.store, err = seaweed.Start(ctx, filepath.Join(c.work, "seaweedfs"), host); err == nil {
		c.backupTo, c.backupEnv = "s3://"+seaweed.Bucket+"/chaos", c.store.Env()
	}
	return err
}

func (c *cluster) setUpFolder() error {
	c.backupTo = filepath.Join(c.work, "backup")
	c.disks.point = c.backupTo
	if err := os.Mkdir(c.backupTo, 0o700); err != nil || c.has&mounts == 0 {
		return err
	}
	return c.disks.insert()
}

// setOutage does nothing without a store.
func (c *cluster) setOutage(outage seaweed.Outage) {
	if c.store != nil {
		c.store.SetOutage(outage)
	}
}

// pauseLoads stops or resumes publishing. A busy cluster always has records that are not uploaded yet.
func (r *run) pauseLoads(paused bool) {
	for _, l := range r.loads {
		l.paused.Store(paused)
	}
}

// managementURL returns the --url of a running node.
func (r *run) managementURL() string {
	return fmt.Sprintf("http://%s:%s@%s", user, password, r.runningNode().HTTP)
}

// checkBackup is checkUpToDate for a cluster under load.
func (r *run) checkBackup() {
	r.pauseLoads(true)
	r.checkUpToDate()
	r.pauseLoads(false)
}

// checkUpToDate waits until `millrace status` calls the backup up to date. It takes the first such answer at its word: a restore must
// have every record that was logged before the question.
func (r *run) checkUpToDate() {
	var logged []digest
	r.await("the backup to be up to date", func(ctx context.Context) (err error) {
		if logged, err = r.digests(ctx); err != nil {
			return err
		}
		out, err := exec.CommandContext(ctx, r.program, "status", "--url", r.managementURL()).CombinedOutput()
		if err != nil || !bytes.Contains(out, []byte(r.backupTo+": up to date")) {
			return errors.Join(fmt.Errorf("the status is %s", out), err)
		}
		return nil
	})
	r.do(func() error {
		restored, err := r.restoreDigests(len(logged))
		if err != nil {
			return fmt.Errorf("the backup was called up to date: %w", err)
		}
		for group, got := range restored {
			if got.record() < logged[group].record() {
				return fmt.Errorf("the backup was called up to date, but group %d ends with record %d of %d", group, got.record(), logged[group].record())
			}
		}
		r.print("  the backup is up to date, and a restore has every record")
		return nil
	})
}

// breakBucket begins an outage, and lets it last until each group has tried an upload. Clients must not notice it.
func (r *run) breakBucket(outages ...seaweed.Outage) {
	outage := outages[r.rand.IntN(len(outages))]
	r.note("break the bucket: %v", outage)
	r.setOutage(outage)
	r.pause(10*time.Second, 12*time.Second)
	r.awaitService()
}

// endBackup waits until the cluster is idle and says that the bucket has every record. It then disconnects the bucket or copies the folder,
// so that the backup ends there, and returns the digest of each group.
func (r *run) endBackup() (digests []digest) {
	r.await("the bucket to have every record", func(ctx context.Context) (err error) {
		r.setOutage(seaweed.None)
		if digests, err = r.digests(ctx); err != nil {
			return err
		}
		var overview struct {
			Backup api.BackupStatus `json:"millrace_backup"`
		}
		if err := r.get(ctx, "/api/overview", &overview); err != nil {
			return err
		}
		if s := overview.Backup; !s.UpToDate() {
			return fmt.Errorf("the status is %+v", s)
		}
		r.setOutage(seaweed.Disconnected)
		if r.backupFolder {
			r.backupTo = filepath.Join(r.work, "backup.final")
			if err := errors.Join(os.RemoveAll(r.backupTo), os.CopyFS(r.backupTo, os.DirFS(r.disks.point))); err != nil {
				return err
			}
		}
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
	r.setOutage(seaweed.None)
	if r.store != nil { // a folder may keep the remains of a backup that was deleted during an upload
		if _, err := r.restore("--verify"); err != nil {
			return err
		}
	}
	restored, err := r.restoreDigests(len(want))
	for group, got := range restored {
		if !reflect.DeepEqual(got, want[group]) {
			return fmt.Errorf("group %d was restored with the digest\n%v, but had\n%v", group, got, want[group])
		}
		r.print("group %d was restored up to record %d with an equal digest", group, got.record())
	}
	return err
}

// restoreDigests restores the newest records to a new folder, and returns the digest of each group.
func (r *run) restoreDigests(groups int) (digests []digest, err error) {
	data := filepath.Join(r.work, "restored")
	if err := os.RemoveAll(data); err != nil {
		return nil, err
	}
	out, err := r.restore("--data", data, "--json")
	if err != nil {
		return nil, err
	}
	var restored struct{ Groups []struct{ Digest digest } }
	if err := decode(out, &restored); err != nil || len(restored.Groups) != groups {
		return nil, errors.Join(fmt.Errorf("want %d restored groups, got %s", groups, out), err)
	}
	for _, g := range restored.Groups {
		digests = append(digests, g.Digest)
	}
	return digests, nil
}

// restore runs `millrace restore`, and returns its output.
func (r *run) restore(flags ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(r.ctx, r.timeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, r.program, append([]string{"restore", r.backupTo, "--key-file", r.keyFile()}, flags...)...)
	cmd.Env, cmd.Stderr = r.backupEnv, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%v: %w\n%s%s", cmd, err, out, &stderr)
	}
	return out, nil
}
