package permtest

import (
	"encoding/json"
	"go/scanner"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// covered returns the methods, packets, listeners and routes that have a row.
func covered() map[string]bool {
	subjects := map[string]bool{}
	for _, r := range allRows() {
		subjects[subjectOf(&r)] = true
	}
	return subjects
}

var endOfSubject = regexp.MustCompile(`: | \(|\?`)

func subjectOf(r *row) string {
	return placeholder.ReplaceAllString(endOfSubject.Split(r.name, 2)[0], "{$1}")
}

func TestEveryRouteAndListenerHasARow(t *testing.T) {
	b, rows := startBroker(t), covered()
	var description struct{ Paths map[string]map[string]any }
	check(t, json.Unmarshal(b.asRoot(t, "GET /api/openapi.json", ""), &description))
	if len(description.Paths) == 0 {
		t.Fatal("the API describes no route")
	}
	for path, methods := range description.Paths {
		for method := range methods {
			if line := strings.ToUpper(method) + " " + path; !rows[line] {
				t.Errorf("%s has no row in rows_http_test.go", line)
			}
		}
	}
	for listener := range b.addresses {
		if !rows["listener "+listener] {
			t.Errorf("the listener %s has no row in rows_listeners_test.go", listener)
		}
	}
}

// The probes, the console's session and the metrics are served outside the API's table, so this test looks for their paths in the source.
func TestEveryPathInTheSourceHasARow(t *testing.T) {
	var paths []string
	for subject := range covered() {
		if _, path, ok := strings.Cut(subject, " /"); ok {
			paths = append(paths, "/"+path+"/")
		}
	}
	isPath := regexp.MustCompile(`^/(api|health|metrics)(/[\w.-]+)*$`)
	for _, dir := range []string{"../../..", "../../role", "../../admin", "../../admin/console", "../../admin/metrics"} {
		files, err := filepath.Glob(dir + "/*.go")
		if err != nil || len(files) == 0 {
			t.Fatalf("no source in %s: %v", dir, err)
		}
		for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
			for _, text := range stringLiterals(t, file) {
				if isPath.MatchString(text) && !slices.ContainsFunc(paths, func(p string) bool { return strings.HasPrefix(p, text+"/") }) {
					t.Errorf("%s names the path %s, which has no row in rows_http_test.go", file, text)
				}
			}
		}
	}
}

func stringLiterals(t *testing.T, file string) (all []string) {
	source, err := os.ReadFile(file)
	check(t, err)
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile(file, -1, len(source)), source, nil, 0)
	for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
		if kind == token.STRING {
			text, err := strconv.Unquote(literal)
			check(t, err)
			all = append(all, text)
		}
	}
	return all
}

func TestEveryAMQPMethodHasARowOrAReason(t *testing.T) {
	rows := covered()
	for class := range uint16(256) {
		for index := range uint16(256) {
			id := (amqp.MethodID(class)<<16 | amqp.MethodID(index))
			known := strings.Contains(id.String(), ".") // other ids print as numbers
			if known && !id.FromServer() && rows[id.String()] == (amqpWithoutRows[id] != "") {
				t.Errorf("%s needs either a row or an entry in amqpWithoutRows", id)
			}
		}
	}
}

func TestEveryAMQP010CommandHasARowOrAReason(t *testing.T) {
	rows := covered()
	for n := range 1 << 16 {
		code := amqp010.Code(n)
		known := strings.Contains(code.String(), ".") // other codes print as numbers
		if known && !code.IsControl() && rows["AMQP 0-10 "+code.String()] == (amqp010WithoutRows[code] != "") {
			t.Errorf("%s needs either a row or an entry in amqp010WithoutRows", code)
		}
	}
}

// The table of AMQP 1.0's management node lists each path, followed by its methods.
func TestEveryManagementRequestHasARow(t *testing.T) {
	rows, path, found := covered(), "", 0
	for _, text := range stringLiterals(t, "../../frontend/amqp1/node/management.go") {
		switch {
		case strings.HasPrefix(text, "/"):
			path = text
		case slices.Contains([]string{"GET", "PUT", "POST", "DELETE"}, text):
			if found++; !rows["AMQP 1.0 management "+text+" "+path] {
				t.Errorf("%s %s has no row in rows_amqp1_test.go", text, path)
			}
		}
	}
	if found == 0 {
		t.Fatal("the source has no table of requests")
	}
}

func TestEveryMQTTPacketHasARowOrAReason(t *testing.T) {
	rows := covered()
	for packet := mqtt.Type(1); packet < 1<<4; packet++ { // the type has four bits, and 0 is reserved
		if rows[packet.String()] == (mqttWithoutRows[packet] != "") {
			t.Errorf("%s needs either a row or an entry in mqttWithoutRows", packet)
		}
	}
}

// A row that nobody may play could be refused for a wrong reason, such as a misspelled name.
func TestEveryRowIsAllowedToSomebody(t *testing.T) {
	for _, r := range allRows() {
		if !slices.ContainsFunc(kinds, func(k kind) bool { return k.revoke == nil && k.rights.implied().has(r.needs) }) {
			t.Errorf("no kind of user has the rights for %s", r.name)
		}
	}
}
