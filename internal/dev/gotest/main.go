// Command gotest runs `go test -json` for the Makefile. It prints what `go test` would print, and fails if no test has run.
//
//	go run ./internal/dev/gotest [-no-skips | -note-passed | -omit-passed] ARGUMENTS OF GO TEST
//
//	-no-skips     a skipped test is a failure; for targets that exist to run these very tests
//	-note-passed  note the tests that pass without a skip; `make test` does
//	-omit-passed  leave out the noted tests that do the same work at every size; `make unit` does
//
// Notes go into the folder that MILLRACE_RESULTS names. .ci/run makes a new one for each run, so no result outlives the code that it
// describes. Without that variable nothing is noted, and nothing is left out. Each call appends to these files:
//
//	times    the seconds that each test took, with those of its parallel subtests
//	skipped  the tests that were skipped although -short was not set, and why
//	repeat   a command for each failed test
//	passed   for -omit-passed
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
)

const module = "github.com/millrace-mq/millrace"

func main() {
	if err := run(os.Args[1:], os.Getenv("MILLRACE_RESULTS"), os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "gotest:", err)
		os.Exit(1)
	}
}

func run(args []string, notes string, out io.Writer) error {
	var mode string
	if len(args) > 0 && slices.Contains([]string{"-no-skips", "-note-passed", "-omit-passed"}, args[0]) {
		mode, args = args[0], args[1:]
	}
	whole := parseCommand(args)
	commands := []command{whole}
	if mode == "-omit-passed" && notes != "" {
		var err error
		if commands, err = omitPassed(whole, filepath.Join(notes, "passed"), out); err != nil {
			return err
		}
	}
	var errs []error
	for _, c := range commands {
		r := newResults(out, whole.has("-v"))
		errs = append(errs, c.run(r))
		if mode == "-no-skips" && len(r.skipped) > 0 {
			errs = append(errs, fmt.Errorf("these tests must not be skipped:\n%s", strings.Join(r.skipped, "\n")))
		}
		if notes == "" {
			continue
		}
		var repeats []string
		for _, test := range r.failed {
			repeats = append(repeats, whole.repeat(test))
		}
		errs = append(errs, appendLines(notes, "times", r.times), appendLines(notes, "repeat", repeats))
		if !whole.has("-short") {
			errs = append(errs, appendLines(notes, "skipped", r.skipped))
		}
		if mode == "-note-passed" {
			errs = append(errs, appendLines(notes, "passed", r.passed))
		}
	}
	return errors.Join(errs...)
}

func appendLines(dir, name string, lines []string) error {
	if len(lines) == 0 {
		return nil
	}
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = file.WriteString(strings.Join(lines, "\n") + "\n")
	return errors.Join(err, file.Close())
}

// command is the arguments of `go test`.
type command struct {
	flags    []string
	packages []string // each begins with "./"
	tail     []string // from -args on
}

func parseCommand(args []string) (c command) {
	for i, arg := range args {
		if arg == "-args" {
			c.tail = args[i:]
			break
		}
		if dir := folderOf(arg); strings.HasPrefix(dir, "./") {
			c.packages = append(c.packages, dir)
		} else {
			c.flags = append(c.flags, arg)
		}
	}
	return c
}

// folderOf turns an import path of the module into a relative path. It returns any other text unchanged.
func folderOf(pkg string) string {
	if rest, ok := strings.CutPrefix(pkg, module+"/"); ok {
		return "./" + rest
	}
	return pkg
}

func (c command) has(flag string) bool { return slices.Contains(c.flags, flag) }

// args has the flags after the packages, because `go test` passes on all that follows a flag which it does not know.
func (c command) args() []string { return slices.Concat(c.packages, c.flags, c.tail) }

func (c command) run(r *results) error {
	cmd := exec.Command("go", append([]string{"test", "-json"}, c.args()...)...)
	cmd.Stderr = os.Stderr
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
	if !r.ran {
		return errors.New("no test has run")
	}
	return nil
}

// repeat returns a shell command that runs one test as c does. Without a name it runs the test's package.
func (c command) repeat(test testID) string {
	var words []string
	for _, name := range []string{"MILLRACE_QUICK", "MILLRACE_LAG", "RAPID_CHECKS"} {
		if value := os.Getenv(name); value != "" {
			words = append(words, name+"="+quote(value))
		}
	}
	for flag := range strings.FieldsSeq(os.Getenv("GOFLAGS")) {
		if strings.HasPrefix(flag, "-tags=") {
			words = append(words, "GOFLAGS="+quote(flag))
		}
	}
	c.packages, c.flags = []string{test.pkg}, slices.Clone(c.flags)
	if !c.has("-count=1") {
		c.flags = append(c.flags, "-count=1")
	}
	if test.name != "" {
		c.flags = append(c.flags, "-run", "^"+test.name+"$") // overrides an earlier -run
	}
	words = append(words, "go", "test")
	for _, arg := range c.args() {
		words = append(words, quote(arg))
	}
	return strings.Join(words, " ")
}

func quote(word string) string {
	if word != "" && !strings.ContainsAny(word, " \t\n\\\"'`$^*?|&;<>()[]{}!#~") {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
