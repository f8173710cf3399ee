package main_test

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// releasedFolders has a directory for each release. In it, NAME.tar.gz is a data folder that the release wrote, and
// NAME.txt describes the contents that the release itself found in a copy of that folder.
const releasedFolders = "testdata/released"

var writeReleased = flag.String("released.write", "", "NAME=BINARY: write and describe the data folders of release NAME with this binary")

// releasedScenes are the data folders that each release writes.
var releasedScenes = map[string]func(t *testing.T, binary, dir string){
	// A clean stop: the index covers the whole log.
	"stopped": func(t *testing.T, binary, dir string) {
		b := createReleased(t, binary, dir)
		changeReleased(b)
		b.stop()
	},
	// A kill before the first checkpoint: only the log has the contents.
	"killed": func(t *testing.T, binary, dir string) {
		b := createReleased(t, binary, dir, "--checkpoint-every", "1h")
		changeReleased(b)
		killWithUnacked(b)
	},
	// A kill after a checkpoint: the index has the contents, and the end of the log changes them.
	"killed-after-checkpoint": func(t *testing.T, binary, dir string) {
		createReleased(t, binary, dir).stop()
		b := startReleased(t, binary, dir, "--checkpoint-every", "1h")
		changeReleased(b)
		killWithUnacked(b)
	},
	// Compressed files of the old generation.
	"compacted": func(t *testing.T, binary, dir string) {
		b := createReleased(t, binary, dir)
		changeReleased(b)
		c := b.dialAdmin()
		for i := range 3000 {
			c.store("", "work", fmt.Sprint(i, strings.Repeat(" filler", 100)))
		}
		for i := range 3000 {
			if m := c.get("work"); i%300 != 0 {
				check(t, m.Ack(false))
			}
		}
		check(t, c.conn.Close())
		b.stop()
		b.run("log compact")
		if old, _ := filepath.Glob(filepath.Join(dir, "log", "*.old")); len(old) == 0 {
			t.Fatal("nothing was compacted")
		}
	},
	// A backlog that the running broker has compressed. A disk that seems tight spares the hour that this would otherwise wait.
	"compressed": func(t *testing.T, binary, dir string) {
		b := createReleased(t, binary, dir)
		changeReleased(b)
		c := b.dialAdmin()
		for i := range 100 {
			c.store("", "work", fmt.Sprint(i, strings.Repeat(" filler", 2000)))
		}
		check(t, c.conn.Close())
		b.stop()
		b = startReleased(t, binary, dir, "--disk-free-limit", "1000TB")
		brokertest.EventuallyWithin(t, 5*time.Minute, "compressed files", func() bool { return len(brokertest.OldFiles(t, dir)) >= 3 })
		b.stop()
	},
	// Files that the running broker has compacted and given filters. Their blocks are grouped by queue, and they have pinned messages.
	// The folder also has regrouped files, an erasure and a cold stream, and its target has two lines.
	"grouped": func(t *testing.T, binary, dir string) {
		target := newReleasedTarget(t, binary, bucketOf(dir))
		b := startGroupedFolder(t, binary, dir, target)
		awaitFilters(t, dir)
		b.stop()
		b = createReleased(t, binary, dir, target.flags()...)
		changeReleased(b)
		b.stop()
	},
}

// startDefined starts a broker that has releasedDefinitions.
func startDefined(t *testing.T, binary, dir string, flags ...string) *releasedBroker {
	t.Helper()
	file := filepath.Join(t.TempDir(), "definitions.json")
	check(t, os.WriteFile(file, []byte(releasedDefinitions), 0o600))
	return startReleased(t, binary, dir, append(flags, "--definitions", file)...)
}

// createReleased starts a broker and creates the content of every section.
func createReleased(t *testing.T, binary, dir string, flags ...string) *releasedBroker {
	t.Helper()
	b := startDefined(t, binary, dir, flags...)
	createQueues(b)
	for _, section := range releasedSections {
		section.create(b)
	}
	return b
}

func changeReleased(b *releasedBroker) {
	for _, section := range releasedSections {
		section.change(b)
	}
}

// killWithUnacked kills the broker while a client holds unacked messages.
func killWithUnacked(b *releasedBroker) {
	c := b.dialAdmin()
	for _, queue := range []string{"classic", "quorum"} {
		c.get(queue)
		check(b.t, c.get(queue).Ack(false))
	}
	c.store("", "work", "last") // the acks have reached the broker by its confirm, but perhaps not the log
	b.kill()
}

// describeFolder starts a broker on a folder and describes the contents, consuming them as it goes. It leaves out the
// sections for whose heading wanted returns false.
func describeFolder(t *testing.T, binary, dir string, wanted wantedSections, flags ...string) string {
	t.Helper()
	return describeBroker(startReleased(t, binary, dir, append(flags, "--login-wait", "0", "--sync", "os")...), wanted)
}

// describeBroker is describeFolder for a running broker, which it then stops.
func describeBroker(b *releasedBroker, wanted wantedSections) string {
	b.t.Helper()
	var text strings.Builder
	printf := func(format string, args ...any) { fmt.Fprintf(&text, format+"\n", args...) }
	describeQueues(b, printf)
	for _, section := range releasedSections {
		if heading := "\n# " + section.name + "\n"; wanted(heading) {
			text.WriteString(heading)
			section.describe(b, printf)
		}
	}
	if wanted(groupedHeading) {
		text.WriteString(groupedHeading)
		describeGrouped(b, printf)
	}
	if wanted(erasedHeading) {
		text.WriteString(erasedHeading)
		describeErased(b, printf)
	}
	if wanted(freshHeading) {
		text.WriteString(freshHeading)
		describeFresh(b, printf)
	}
	b.stop()
	return text.String()
}

// TestReleasedFoldersOpenWhole checks that the current code finds the same contents in a released data folder as the
// release that wrote it, with the folder's index and without.
func TestReleasedFoldersOpenWhole(t *testing.T) {
	binary := currentBinary(t)
	if name, released, ok := strings.Cut(*writeReleased, "="); ok {
		writeReleasedFolders(t, filepath.Join(releasedFolders, name), released)
	}
	t.Parallel()
	archives, err := filepath.Glob(filepath.Join(releasedFolders, "*", "*.tar.gz"))
	if err != nil || len(archives) == 0 {
		t.Fatalf("%d folders, %v", len(archives), err)
	}
	for _, archive := range archives {
		name := strings.TrimSuffix(archive, ".tar.gz")
		want, err := os.ReadFile(name + ".txt")
		check(t, err)
		for _, index := range []string{"with its index", "without its index"} {
			t.Run(strings.TrimPrefix(name, releasedFolders+"/")+" "+index, func(t *testing.T) {
				t.Parallel()
				dir := filepath.Join(t.TempDir(), "data")
				check(t, unpack(archive, dir))
				if index == "without its index" {
					check(t, os.RemoveAll(filepath.Join(dir, "index")))
				}
				if out := brokertest.RunBinary(t, binary, "log", "verify", "--data", dir); out.Code != 0 {
					t.Errorf("log verify: exit code %d\n%s%s", out.Code, out.Stdout, out.Stderr)
				}
				wanted := sectionsOf(want)
				got := describeFolder(t, binary, dir, wanted, continueBackup(t, name, wanted)...)
				if got != string(want) {
					t.Errorf("the contents differ:\n%s", diff.Diff(name+".txt", want, "today", []byte(got)))
				}
			})
		}
	}
}

func writeReleasedFolders(t *testing.T, to, binary string) {
	binary, err := filepath.Abs(binary)
	check(t, err)
	for name, write := range releasedScenes {
		dir := filepath.Join(t.TempDir(), "data")
		write(t, binary, dir)
		check(t, pack(dir, filepath.Join(to, name+".tar.gz")))
		if name == "grouped" {
			check(t, pack(bucketOf(dir), bucketArchive(filepath.Join(to, name))))
		}
	}
	brokertest.LetRealTimePass(releasedDelay)
	for name := range releasedScenes {
		dir := filepath.Join(t.TempDir(), "data")
		check(t, unpack(filepath.Join(to, name+".tar.gz"), dir))
		wanted := allButGrouped
		if name == "grouped" {
			wanted = allSections
		}
		text := describeFolder(t, binary, dir, wanted, continueBackup(t, filepath.Join(to, name), wanted)...)
		check(t, os.WriteFile(filepath.Join(to, name+".txt"), []byte(text), 0o644))
	}
}

// pack writes a folder into an archive, without the socket that a killed broker leaves.
func pack(dir, archive string) error {
	if err := os.Remove(filepath.Join(dir, "control.sock")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(archive), 0o755); err != nil {
		return err
	}
	file, err := os.Create(archive)
	if err != nil {
		return err
	}
	zipped, _ := gzip.NewWriterLevel(file, gzip.BestCompression)
	files := tar.NewWriter(zipped)
	return errors.Join(files.AddFS(os.DirFS(dir)), files.Close(), zipped.Close(), file.Close())
}

// unpack extracts an archive that pack wrote.
func unpack(archive, dir string) error {
	file, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer file.Close()
	zipped, err := gzip.NewReader(file)
	if err != nil {
		return err
	}
	for files := tar.NewReader(zipped); ; {
		header, err := files.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		path := filepath.Join(dir, filepath.FromSlash(header.Name))
		if header.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o750)
		} else {
			err = unpackFile(path, files)
		}
		if err != nil {
			return err
		}
	}
}

func unpackFile(path string, content io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Close())
}
