package millrace_test

import (
	"compress/gzip"
	"errors"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// releasedAPI is what apidiff knows of the exported names of the last release, so that no old commit is needed.
const releasedAPI = "cmd/millrace/testdata/released/api.gz"

var recordAPI = flag.Bool("released.record", false, "take today's exported names for those of the last release")

// TestReleasedGoNamesStay holds what was promised to programs that import our packages: what they use of them compiles and
// means the same. Packages below internal/ promise nothing. apidiff ends with 0 whatever it finds, so its output counts.
func TestReleasedGoNamesStay(t *testing.T) {
	if testing.Short() {
		t.Skip("starts apidiff")
	}
	t.Parallel()
	file := filepath.Join(t.TempDir(), "api")
	if err := unzip(releasedAPI, file); err != nil {
		t.Fatal(err)
	}
	if found := apidiff(t, "-m", "-incompatible", file, module); found != "" {
		t.Fatalf("released, and gone or changed; keep the old name as a deprecated one:\n%s", found)
	}
	if !*recordAPI {
		return
	}
	apidiff(t, "-m", "-w", file, module)
	if err := zip(file, releasedAPI); err != nil {
		t.Fatal(err)
	}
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
