//go:build linux

package packaging_test

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// neverMade are the calls that the code names but the service never makes.
var neverMade = strings.Fields(
	"capset chown fchown fchownat setgroups setuid " + // only if root runs the program: see package owner
		"seccomp " + // the runtime has a signal code of this name
		"chroot mount ptrace", // options of os/exec that Millrace does not set
)

// A forbidden call only fails with EPERM, and the broker may silently take a slower path. Tracing a workload would miss rare paths, so
// this test reads the code.
func TestTheUnitAllowsEverySystemCallOfTheBroker(t *testing.T) {
	brokertest.SkipIfShort(t)
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("systemd-analyze is missing; Debian has it in systemd")
	}
	allowed := make(map[string]bool)
	for _, line := range instructions(t, "millrace.service") {
		if list, ok := strings.CutPrefix(line, "SystemCallFilter="); ok {
			list, denies := strings.CutPrefix(list, "~")
			for _, call := range expandCalls(t, list) {
				allowed[plainName(call)] = !denies
			}
		}
	}
	made := callsInProgram(t)
	for _, call := range []string{"fdatasync", "futex", "getrandom", "iosubmit", "mincore"} {
		if made[call] == "" {
			t.Errorf("the search of the code misses %s", call)
		}
	}
	for _, call := range expandCalls(t, "@known") {
		if name := plainName(call); made[name] != "" && !allowed[name] && !slices.Contains(neverMade, call) {
			t.Errorf("the unit forbids %s, which %s calls", call, made[name])
		}
	}
}

// expandCalls replaces systemd's groups in a list with their calls.
func expandCalls(t *testing.T, list string) (calls []string) {
	for name := range strings.FieldsSeq(list) {
		if name[0] != '@' {
			calls = append(calls, name)
			continue
		}
		members := regexp.MustCompile(`(?m)^ +[@\w-]+$`).FindAllString(run(t, "systemd-analyze", "syscall-filter", name), -1)
		calls = append(calls, expandCalls(t, strings.Join(members, " "))...)
	}
	return calls
}

func plainName(call string) string { return strings.ToLower(strings.ReplaceAll(call, "_", "")) }

// callNumber matches the names that Go code and the runtime's assembly give to the numbers of system calls.
var callNumber = regexp.MustCompile(`(?:SYS|sys)_(\w+)|\b(\w+)Trap\b`)

// callsInProgram maps the plain name of each system call in the program and its dependencies to a file that makes it.
func callsInProgram(t *testing.T) map[string]string {
	program := readFile(t, brokertest.Binary(t))
	made := make(map[string]string)
	const format = `{{range .GoFiles}}{{$.ImportPath}} {{$.Dir}}/{{println .}}{{end}}{{range .SFiles}}{{$.ImportPath}} {{$.Dir}}/{{println .}}{{end}}`
	for line := range strings.Lines(run(t, "go", "list", "-deps", "-f", format, "../../cmd/millrace")) {
		pkg, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		code := readFile(t, file)
		if !bytes.Contains(code, []byte("SYS_")) && !bytes.Contains(code, []byte("Trap")) {
			continue
		}
		if (pkg == "syscall" || pkg == "golang.org/x/sys/unix") && strings.HasSuffix(file, ".go") { // these wrap every call there is
			code = linkedFunctions(t, program, pkg, code)
		}
		for _, found := range callNumber.FindAllStringSubmatch(string(code), -1) {
			made[plainName(found[1]+found[2])] = file
		}
	}
	return made
}

// linkedFunctions returns the code of the methods, and of the functions that the program names. Stack traces need the names of
// inlined functions too.
func linkedFunctions(t *testing.T, program []byte, pkg string, code []byte) (linked []byte) {
	file, err := parser.ParseFile(token.NewFileSet(), pkg, code, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, declaration := range file.Decls {
		if f, ok := declaration.(*ast.FuncDecl); ok {
			body := code[f.Pos()-file.FileStart : f.End()-file.FileStart]
			if callNumber.Match(body) && (f.Recv != nil || bytes.Contains(program, []byte(pkg+"."+f.Name.Name+"\x00"))) {
				linked = append(linked, body...)
			}
		}
	}
	return linked
}

func readFile(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return data
}
