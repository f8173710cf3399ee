package main_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// releasedKey encrypts the released continuous backups. It protects nothing.
const releasedKey = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"

// A release's directory backups has an archive for each source of a restore: that of a single node, and in cluster that of several
// groups. Each archive unpacks to the folder or the file "backup". contents.txt describes what the release found after its own restore.
var releasedBackups = []string{"folder", "stream", "continuous"}

func writeKeyFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "key")
	check(t, os.WriteFile(file, []byte(releasedKey+"\n"), 0o600))
	return file
}

func mustRun(t *testing.T, binary string, args ...string) (stdout string) {
	t.Helper()
	out := brokertest.RunBinary(t, binary, args...)
	if out.Code != 0 {
		t.Fatalf("millrace %s: exit code %d\n%s%s", strings.Join(args, " "), out.Code, out.Stdout, out.Stderr)
	}
	return out.Stdout
}

// backupWriter collects the backups of one broker or cluster.
type backupWriter struct {
	t           *testing.T
	binary, dir string
}

func newBackupWriter(t *testing.T, binary string) (backupWriter, releasedTarget) {
	w := backupWriter{t, binary, t.TempDir()}
	for _, kind := range releasedBackups {
		check(t, os.Mkdir(filepath.Join(w.dir, kind), 0o755))
	}
	return w, newReleasedTarget(t, binary, w.path("continuous"))
}

func (w backupWriter) path(kind string) string { return filepath.Join(w.dir, kind, "backup") }

// takeOneOff makes both kinds of one-off backup of a running broker. They are partial, because it has a cold stream.
func (w backupWriter) takeOneOff(b *releasedBroker) {
	mustRun(w.t, w.binary, "backup", w.path("folder"), "--partial", "--data", b.Dir)
	check(w.t, os.WriteFile(w.path("stream"), []byte(mustRun(w.t, w.binary, "backup", "-", "--partial", "--url", "http://ann:secret@"+b.httpAddr)), 0o644))
}

// finish packs the backups, and describes a restore of the first.
func (w backupWriter) finish(to string, describe func(t *testing.T, binary, archive string, wanted wantedSections) string) {
	for _, kind := range releasedBackups {
		check(w.t, pack(filepath.Join(w.dir, kind), filepath.Join(to, kind+".tar.gz")))
	}
	text := describe(w.t, w.binary, filepath.Join(to, releasedBackups[0]+".tar.gz"), allSections)
	check(w.t, os.WriteFile(filepath.Join(to, "contents.txt"), []byte(text), 0o644))
}

func writeNodeBackups(t *testing.T, to, binary string) {
	w, target := newBackupWriter(t, binary)
	dir := filepath.Join(t.TempDir(), "data")
	startGroupedFolder(t, binary, dir, target).stop()
	b := createReleased(t, binary, dir, target.flags()...)
	target.awaitUploads(b)
	changeReleased(b)
	w.takeOneOff(b)
	target.awaitUploads(b)
	b.kill()
	brokertest.LetRealTimePass(releasedDelay)
	w.finish(to, describeNodeBackup)
}

func writeClusterBackups(t *testing.T, to, binary string) {
	w, target := newBackupWriter(t, binary)
	c, hosts := startGroupedCluster(t, binary, target)
	createHosts(hosts)
	target.awaitUploads(hosts...)
	changeHosts(hosts)
	w.takeOneOff(hosts[0])
	target.awaitUploads(hosts...)
	c.Kill()
	w.finish(to, describeClusterBackup)
}

// restoreReleased verifies the backup in an archive, and restores it into a data folder.
func restoreReleased(t *testing.T, binary, archive, dir string) {
	unpacked := t.TempDir()
	check(t, unpack(archive, unpacked))
	args := []string{"restore", filepath.Join(unpacked, "backup"), "--data", dir}
	if filepath.Base(archive) == "continuous.tar.gz" {
		args = append(args, "--key-file", writeKeyFile(t))
	} else if strings.Contains(mustRun(t, binary, append(args, "--dry-run", "--partial", "--json")...), `"cold_bytes"`) {
		args = append(args, "--partial")
	}
	mustRun(t, binary, append(args, "--verify")...)
	mustRun(t, binary, args...)
}

func describeNodeBackup(t *testing.T, binary, archive string, wanted wantedSections) string {
	dir := filepath.Join(t.TempDir(), "data")
	restoreReleased(t, binary, archive, dir)
	b := startReleased(t, binary, dir, append(readColdParts(t, archive, wanted), "--login-wait", "0", "--sync", "os")...)
	b.run("bridge resume")
	return describeBroker(b, wanted)
}

func describeClusterBackup(t *testing.T, binary, archive string, wanted wantedSections) string {
	c := newReleasedCluster(t, binary, "", wanted, readColdParts(t, archive, wanted)...)
	restoreReleased(t, binary, archive, c.Nodes[0].Dir)
	hosts := startHosts(t, c)
	hosts[0].run("bridge resume")
	defer c.Kill()
	return describeHosts(hosts, wanted)
}

// TestReleasedBackupsRestoreWhole checks that the current code restores all that a release put into its backups.
func TestReleasedBackupsRestoreWhole(t *testing.T) {
	binary := currentBinary(t)
	if name, released, ok := strings.Cut(*writeReleased, "="); ok {
		writeNodeBackups(t, filepath.Join(releasedFolders, name, "backups"), released)
		writeClusterBackups(t, filepath.Join(releasedFolders, name, "backups", "cluster"), released)
	}
	t.Parallel()
	for pattern, describe := range map[string]func(*testing.T, string, string, wantedSections) string{
		"*/backups/*.tar.gz": describeNodeBackup, "*/backups/cluster/*.tar.gz": describeClusterBackup,
	} {
		archives, err := filepath.Glob(filepath.Join(releasedFolders, pattern))
		if err != nil || len(archives) == 0 {
			t.Fatalf("%d backups, %v", len(archives), err)
		}
		for _, archive := range archives {
			t.Run(strings.TrimPrefix(archive, releasedFolders+"/"), func(t *testing.T) {
				t.Parallel()
				contents := filepath.Join(filepath.Dir(archive), "contents.txt")
				want, err := os.ReadFile(contents)
				check(t, err)
				wantSameAfterRewind(t, contents, string(want), describe(t, binary, archive, sectionsOf(want)))
			})
		}
	}
}

func TestReleasedContinuousBackupsAreReadInPlace(t *testing.T) {
	t.Parallel()
	binary := currentBinary(t)
	nodes, _ := filepath.Glob(filepath.Join(releasedFolders, "*/backups/continuous.tar.gz"))
	clusters, _ := filepath.Glob(filepath.Join(releasedFolders, "*/backups/cluster/continuous.tar.gz"))
	all := append(nodes, clusters...)
	for _, archive := range all {
		unpacked, restored := t.TempDir(), filepath.Join(t.TempDir(), "data")
		check(t, unpack(archive, unpacked))
		began := time.Now().Truncate(time.Millisecond)
		restoreReleased(t, binary, archive, restored)
		got := mustRun(t, binary, "log", "cat", "--json", "--backup", filepath.Join(unpacked, "backup"), "--key-file", writeKeyFile(t))
		if want := recordsBefore(t, began, mustRun(t, binary, "log", "cat", "--json", "--data", restored)); got != want {
			t.Errorf("%s:\n%s", archive, diff.Diff("restored", []byte(want), "in place", []byte(got)))
		}
	}
}

// changedByRewind matches the parts of a description that a restore or recovery changes on purpose: see package rewind.
var changedByRewind = regexp.MustCompile(strings.Join([]string{
	`redelivered (true|false)`,
	`(?m:^  "end" from .*x-stream-offset.*\n)`, // the first offset after the rewind
	`(?m:^  PUBREL .*\n)`,
	`repeated as packet \d+: `,
	`(?m:^  "duplicate that must not be delivered".*\n)`, // its identifier is free again
}, "|"))

// wantSameAfterRewind checks that a restore or recovery has brought back every object and message of a description, once and in order.
func wantSameAfterRewind(t *testing.T, file, want, got string) {
	t.Helper()
	if want, got = changedByRewind.ReplaceAllString(want, ""), changedByRewind.ReplaceAllString(got, ""); got != want {
		t.Errorf("the contents differ:\n%s", diff.Diff(file, []byte(want), "today", []byte(got)))
	}
}

// recordsBefore returns the JSON lines of the records that are older than a time. A restore appends records, such as the backup's erasures.
func recordsBefore(t *testing.T, end time.Time, lines string) string {
	var older strings.Builder
	for line := range strings.Lines(lines) {
		var record struct{ Time time.Time }
		check(t, json.Unmarshal([]byte(line), &record))
		if record.Time.Before(end) {
			older.WriteString(line)
		}
	}
	return older.String()
}
