package checks

import (
	"compress/gzip"
	"errors"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

// releasedAPIs matches one file for each release, in which apidiff has recorded the exported names. No old commit is needed.
const releasedAPIs = root + "/cmd/millrace/testdata/released/*/api.gz"

var recordAPI = flag.String("released.api", "", "record the current exported names as those of the release with this name")

// TestReleasedGoNamesStay checks that programs which import a released package still compile. Packages below internal/
// promise nothing.
func TestReleasedGoNamesStay(t *testing.T) {
	testsize.NeedsCompiler(t)
	t.Parallel()
	today := filepath.Join(t.TempDir(), "api")
	apidiff(t, "-m", "-w", today, module)
	releases, err := filepath.Glob(releasedAPIs)
	if err != nil || len(releases) == 0 {
		t.Fatalf("%d releases, %v", len(releases), err)
	}
	for _, release := range releases {
		file := filepath.Join(t.TempDir(), "api")
		if err := unzip(release, file); err != nil {
			t.Fatal(err)
		}
		// apidiff exits with 0 whatever it finds.
		if found := withoutMovedTypes(apidiff(t, "-m", "-incompatible", file, today)); found != "" {
			t.Errorf("released in %s, and gone or changed; keep the old name as a deprecated one:\n%s", release, found)
		}
	}
	if *recordAPI != "" && !t.Failed() {
		if err := zip(today, strings.Replace(releasedAPIs, "*", *recordAPI, 1)); err != nil {
			t.Fatal(err)
		}
	}
}

// movedTypes maps the old name of a type, as apidiff prints it, to the internal type that its exported alias now names. Other modules can
// name only the alias, so the move cannot break them, but apidiff reports it.
var movedTypes = map[string]string{
	"server/internal/httpauth.Config": "server/internal/access/httpauth.Config",
	"server/internal/oauth2.Config":   "server/internal/access/oauth2.Config",

	"Offline":   "tools/internal/maintain.Offline",
	"Compacted": "tools/internal/maintain.Compacted",
	"Rebuilt":   "tools/internal/maintain.Rebuilt",
}

// movedRig matches the removal of the root package or a test rig, which are now in internal/dev. These were commands, or exported no name.
var movedRig = regexp.MustCompile(`package \S+/millrace(/tools/(chaos|crash|clients)\S*)?: removed`)

// changedCount matches a new value of the constant that counts the removal causes. Programs size their arrays by it, so it must grow with
// them. A cause that is removed or renumbered is a finding of its own.
var changedCount = regexp.MustCompile(`\./segment\.RemovalCauses: value changed`)

// withoutMovedTypes removes the findings that report nothing but a move in movedTypes or movedRig, or changedCount.
func withoutMovedTypes(found string) (rest string) {
	for line := range strings.Lines(found) {
		if movedRig.MatchString(line) || changedCount.MatchString(line) {
			continue
		}
		_, change, _ := strings.Cut(strings.ReplaceAll(strings.TrimSpace(line), module+"/", ""), ": changed from ")
		from, to, _ := strings.Cut(change, " to ")
		moved := false
		for old, now := range movedTypes {
			moved = moved || strings.Contains(from, old) && from == strings.ReplaceAll(to, now, old)
		}
		if !moved {
			rest += line
		}
	}
	return rest
}

func apidiff(t *testing.T, args ...string) (found string) {
	t.Helper()
	out, err := exec.Command("go", append([]string{"tool", "apidiff"}, args...)...).Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		t.Fatalf("apidiff: %v\n%s", err, exit.Stderr)
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

func zip(from, to string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	file, err := os.Create(to)
	if err != nil {
		return err
	}
	zipped, _ := gzip.NewWriterLevel(file, gzip.BestCompression)
	_, err = zipped.Write(data)
	return errors.Join(err, zipped.Close(), file.Close())
}

func unzip(from, to string) error {
	file, err := os.Open(from)
	if err != nil {
		return err
	}
	defer file.Close()
	zipped, err := gzip.NewReader(file)
	if err != nil {
		return err
	}
	data, err := io.ReadAll(zipped)
	return errors.Join(err, os.WriteFile(to, data, 0o600))
}
