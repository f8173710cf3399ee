// Command gotest runs `go test -json` for the Makefile. It prints what `go test` would print, with each package's CPU time, and fails
// if no test has run.
//
//	go run ./internal/dev/gotest ARGUMENTS OF GO TEST
//
// .ci/run names a folder in MILLRACE_RESULTS. A skipped test is then a failure, unless package lane accepts its reason. Each call
// appends to these files in that folder:
//
//	packages  the seconds and the CPU seconds of each package, including the processes that its tests started
//	tests     the seconds that each test took, with those of its parallel subtests
//	skipped   the tests that were skipped, and why
//	repeat    for each failed test, the variables with which make runs it alone
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/dev/lane"
)

const module = "github.com/millrace-mq/millrace"

func main() {
	if err := run(os.Args[1:], os.Getenv("MILLRACE_RESULTS"), os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "gotest:", err)
		os.Exit(1)
	}
}

func run(args []string, notes string, out io.Writer) error {
	r := newResults(out, slices.Contains(args, "-v"))
	err := goTest(args, r)
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", r.passed, len(r.failed), len(r.skipped))
	if notes == "" {
		return err
	}
	if stray := slices.DeleteFunc(slices.Clone(r.skipped), lane.Accepts); len(stray) > 0 {
		err = errors.Join(err, fmt.Errorf("these skipped tests belong to no lane; see internal/dev/lane:\n%s", strings.Join(stray, "\n")))
	}
	var repeats []string
	for _, test := range r.failed {
		repeats = append(repeats, test.makeVariables())
	}
	for name, lines := range map[string][]string{"packages": r.packageTimes, "tests": r.testTimes, "skipped": r.skipped, "repeat": repeats} {
		err = errors.Join(err, appendLines(filepath.Join(notes, name), lines))
	}
	return err
}

// timed runs a test binary, and then prints a line that begins with cpuPrefix.
const timed = `bash -c 'TIMEFORMAT="` + cpuPrefix + `%1U %1S"; time "$@"' gotest`

func goTest(args []string, r *results) error {
	cmd := exec.Command("go", append([]string{"test", "-json", "-exec", timed}, args...)...)
	cmd.Stderr = os.Stderr
	if slices.Contains(args, "-race") { // set only here, so that this command is not compiled with cgo too
		cmd.Env = append(os.Environ(), "CGO_ENABLED=1")
	}
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	if err := errors.Join(r.read(events), cmd.Wait()); err != nil {
		fmt.Fprintln(r.out, "FAIL")
		return fmt.Errorf("go test: %w", err)
	}
	if r.passed == 0 {
		return fmt.Errorf("no test has run\n%s", strings.Join(r.skipped, "\n"))
	}
	return nil
}

func appendLines(path string, lines []string) error {
	if len(lines) == 0 {
		return nil
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = file.WriteString(strings.Join(lines, "\n") + "\n")
	return errors.Join(err, file.Close())
}

// folderOf turns an import path of the module into a relative path. It returns any other text unchanged.
func folderOf(pkg string) string {
	if rest, ok := strings.CutPrefix(pkg, module+"/"); ok {
		return "./" + rest
	}
	return pkg
}
