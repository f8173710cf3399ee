package main_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/millracetest"
	"github.com/millrace-mq/millrace/tools/command"
)

// The ways to select a broker, in the order of the rule.
const (
	byURLFlag = iota
	byDataFlag
	byURLVariable
	byDataVariable
	byContext
	byLeftover
	nowhere
)

var wayNames = [...]string{"--url", "--data", "MILLRACE_URL", "MILLRACE_DATA", "context", "leftover", "nothing"}

// A setting is a set of ways.
type setting uint

func (s setting) has(way int) bool { return s&(1<<way) != 0 }

// first returns the first of the ways that is in the set.
func (s setting) first(ways ...int) int {
	if i := slices.IndexFunc(ways, s.has); i >= 0 {
		return ways[i]
	}
	return nowhere
}

func (s setting) String() string {
	var names []string
	for way := range nowhere {
		if s.has(way) {
			names = append(names, wayNames[way])
		}
	}
	return "{" + strings.Join(names, ",") + "}"
}

// want returns the broker that the rule selects. It restates "Reach the broker" of the manual.
func (s setting) want() int {
	return s.first(byURLFlag, byDataFlag, byURLVariable, byDataVariable, byContext, byLeftover)
}

func TestEveryCommandHasAUse(t *testing.T) {
	t.Parallel()
	listed := map[string]bool{}
	for _, lines := range commandUses {
		for _, line := range lines {
			name, _, _ := strings.Cut(line, ":")
			listed[name] = true
		}
	}
	exists := map[string]bool{}
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Runnable() {
			exists[strings.TrimPrefix(c.CommandPath(), "millrace ")] = true
		}
		for _, child := range c.Commands() {
			walk(child)
		}
	}
	walk(main.RootCommand())
	for _, program := range []string{"rabbitmqctl", "rabbitmq-plugins", "rabbitmqadmin"} {
		for line := range strings.Lines(runInProcess(t.Context(), program, "help").Stdout) {
			if strings.HasPrefix(line, "  ") {
				exists[program+" "+strings.Fields(line)[0]] = true
			}
		}
	}
	for name := range exists {
		if !listed[name] {
			t.Errorf("add %q to commandUses", name)
		}
	}
	for name := range listed {
		if !exists[name] {
			t.Errorf("commandUses has %q, which is not a command", name)
		}
	}
}

func TestEveryCommandUsesTheChosenBroker(t *testing.T) {
	w := newWorld(t)
	for s := range setting(1 << nowhere) {
		t.Run(s.String(), func(t *testing.T) {
			w.enter(t, s)
			for u, lines := range commandUses {
				if w.prepare(t, s, u) {
					for _, line := range lines {
						w.try(t, s, u, line)
					}
				}
			}
		})
	}
}

// A world has a broker for each way to select one. All are fronts of one real broker, which note who is asked. They pass on queries and
// AMQP connections, and only pretend to make other changes, so that every command finds the same objects.
type world struct {
	real      *millracetest.Broker
	toReal    http.Handler
	home      string
	addresses [nowhere]string // a URL without a login, or a folder
	variables *strings.Replacer
	tree      *cobra.Command
	ran       map[string]bool // the commands of tree that have run

	mu      sync.Mutex
	asked   map[int]bool
	answers map[string]*httptest.ResponseRecorder // by the request's URI
}

// pretended are objects that would take work to create, by the path that lists them.
var pretended = map[string]string{
	"/api/bridges//":                  `[{"name":"b","vhost":"/","kind":"shovel"}]`,
	"/api/federation-links":           `[{"id":"l"}]`,
	"/api/vhosts///connections":       `[{"name":"c"}]`,
	"/api/connections":                `[]`,
	"/api/nodes":                      `[{"name":"without a process id, so that nothing can be stopped"}]`,
	"/api/cluster":                    `{"role":"leader"}`,
	"/api/connections/username/guest": `[{"name":"c"}]`,
	"/api/user-limits/guest":          `[{"value":{"max-channels":1}}]`,
	"/api/vhost-limits//":             `[{"value":{"max-queues":1}}]`,
}

func newWorld(t *testing.T) *world {
	w := &world{home: t.TempDir(), asked: map[int]bool{}, answers: map[string]*httptest.ResponseRecorder{}}
	w.real = startWithLogTool(t, nil)
	target, err := url.Parse(w.real.HTTPURL)
	check(t, err)
	w.toReal = &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: target.Host})
		r.Out.SetBasicAuth("guest", "guest")
	}}
	for _, way := range []int{byURLFlag, byURLVariable, byContext} {
		server := httptest.NewServer(front{w, way})
		t.Cleanup(server.Close)
		w.addresses[way] = server.URL
	}
	for way, name := range map[int]string{byDataFlag: "named", byDataVariable: "exported", byLeftover: "millrace-data"} {
		w.addresses[way] = filepath.Join(w.home, name)
		check(t, os.Mkdir(w.addresses[way], 0o755))
		server, err := control.Listen(w.addresses[way], front{w, way}, slog.New(slog.DiscardHandler))
		check(t, err)
		go server.Serve()
		t.Cleanup(func() { check(t, server.Close()) })
	}
	archive, definitions, at := filepath.Join(w.home, "q.archive"), filepath.Join(w.home, "definitions.json"), " --data "+w.real.Data
	check(t, os.WriteFile(definitions, []byte("{}"), 0o644))
	runAll(t, "queue declare q"+at, "queue declare sink --argument x-message-ttl=1"+at, "queue publish q body"+at, "binding add amq.direct q"+at, "log export -o "+archive+at,
		"vhost add old"+at, "permission set guest --vhost old"+at, "queue declare sink --vhost old"+at, "queue declare files"+at, "file send kept "+definitions+at)
	w.variables = strings.NewReplacer("$ARCHIVE", archive, "$DEFINITIONS", definitions, "$AMQP", strings.TrimSuffix(w.real.URL, "/")+"/")
	return w
}

// front is one of a world's brokers.
type front struct {
	*world
	way int
}

// Backup implements control.Operator.
func (f front) Backup(context.Context, string) (control.Backup, error) {
	return control.Backup{}, errors.ErrUnsupported
}

func (f front) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	f.asked[f.way] = true
	answer := f.answers[r.RequestURI]
	f.mu.Unlock()
	if r.Header.Get("Upgrade") != "" {
		f.toReal.ServeHTTP(w, r)
		return
	}
	if r.Host == "millrace" { // each command has its own connections to a socket, and this process outlives them
		w.Header().Set("Connection", "close")
	}
	switch {
	case strings.HasPrefix(r.URL.Path, api.ApplyPrefix):
		io.WriteString(w, `{"result": {"answer": {}}}`)
		return
	case strings.HasPrefix(r.URL.Path, api.PlanPrefix):
		io.WriteString(w, `{"plan": {"answer": {}, "token": "t"}}`)
		return
	case strings.Contains(r.URL.Path, "/messages/"):
		io.WriteString(w, `{"kind": "end", "done": 1, "undo": 1}`)
		return
	case r.Method != http.MethodGet:
		io.WriteString(w, "null")
		return
	case pretended[r.URL.Path] != "":
		io.WriteString(w, pretended[r.URL.Path])
		return
	case answer == nil:
		answer = httptest.NewRecorder()
		f.toReal.ServeHTTP(answer, r)
		f.mu.Lock()
		f.answers[r.RequestURI] = answer
		f.mu.Unlock()
	}
	w.WriteHeader(answer.Code)
	w.Write(answer.Body.Bytes())
}

// enter sets the variables, the context and the working directory of a setting.
func (w *world) enter(t *testing.T, s setting) {
	w.ran = nil // a tree has read MILLRACE_DATA
	empty := t.TempDir()
	t.Setenv("HOME", empty)
	t.Setenv("XDG_CONFIG_HOME", empty)
	for way, name := range map[int]string{byURLVariable: "MILLRACE_URL", byDataVariable: "MILLRACE_DATA"} {
		t.Setenv(name, "")
		if s.has(way) {
			t.Setenv(name, w.addresses[way])
		}
	}
	if s.has(byContext) {
		runAll(t, "context add saved "+w.addresses[byContext])
	}
	t.Chdir(empty)
	if s.has(byLeftover) {
		t.Chdir(w.home)
	}
}

// prepare reports whether the commands of a use can run without reaching a broker that is not the test's. It gives a log only to the
// folder that they must read, so that they fail in any other. Those that change a folder find none, and name the folder in their error.
func (w *world) prepare(t *testing.T, s setting, u use) bool {
	used := s.want()
	for _, way := range []int{byDataFlag, byDataVariable, byLeftover} {
		link := filepath.Join(w.addresses[way], "log")
		if _ = os.Remove(link); way == used && u != changesFolder {
			check(t, os.Symlink(filepath.Join(w.real.Data, "log"), link))
		}
	}
	switch {
	case u == ownBroker:
		return false
	case used == nowhere && command.RunningDataFolder() != command.DataFolder(): // this machine has a system service
		return false
	case u != sends && u != replays:
		return true
	}
	// The last default is a port that the test does not own. A dry run names it without connecting.
	line := map[use]string{sends: "replay: --dry-run --archive $ARCHIVE", replays: "replay: --dry-run --queue q"}[u]
	got := w.run(t, s, line)
	atDefault := strings.Contains(got.Stdout, ":5672,")
	if atDefault != (u == sends && used == nowhere) {
		t.Errorf("%s: %+v", line, got)
	}
	return !atDefault
}

// arguments returns a command line with the flags of a setting.
func (w *world) arguments(s setting, line string) []string {
	args := strings.Fields(w.variables.Replace(strings.Replace(line, ": ", " ", 1)))
	if s.has(byURLFlag) && args[0] == "move" {
		args = append(args, "--to-url", w.addresses[byURLFlag])
	} else if s.has(byURLFlag) {
		args = append(args, "--url", w.addresses[byURLFlag])
	}
	if s.has(byDataFlag) {
		args = append(args, "--data", w.addresses[byDataFlag])
	}
	return args
}

// run runs a command. Building all commands takes longer than running one, so it uses a tree until a command would run twice in it.
func (w *world) run(t *testing.T, s setting, line string) brokertest.Result {
	args := w.arguments(s, line)
	return runBelow(t.Context(), func() *cobra.Command {
		if name, _, _ := strings.Cut(line, ":"); w.ran == nil || w.ran[name] {
			w.tree, w.ran = main.RootCommand(), map[string]bool{name: true}
		} else {
			w.ran[name] = true
		}
		top, _, err := w.tree.Find(args[:1])
		check(t, err)
		return command.Root("test", top)
	}, args)
}

// try runs a command, and checks which broker it has used and what it has said about that.
func (w *world) try(t *testing.T, s setting, u use, line string) {
	w.takeAsked()
	got := w.run(t, s, line)
	if problem := w.judge(s, u, got, w.takeAsked()); problem != "" {
		t.Errorf("%s: %s; exit code %d, stderr %q", line, problem, got.Code, got.Stderr)
	}
}

func (w *world) takeAsked() []int {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer clear(w.asked)
	return slices.Collect(maps.Keys(w.asked))
}

// judge returns what is wrong with a command's outcome, or "".
func (w *world) judge(s setting, u use, got brokertest.Result, asked []int) string {
	used := s.want()
	bothFlags := s.has(byURLFlag) && s.has(byDataFlag)
	onFolder := u == readsFolder || u == changesFolder
	misused := onFolder && s.has(byURLFlag) || bothFlags && u != noBroker
	lacksFolder := onFolder && (used == byURLVariable || used == byContext)
	if misused || lacksFolder || u == noBroker {
		used = nowhere
	}
	names := func(prefix string, way int) bool {
		return slices.ContainsFunc(strings.Split(got.Stderr, "\n"), func(line string) bool {
			return strings.HasPrefix(line, prefix) && (way == nowhere || strings.Contains(line, w.nameOf(way)))
		})
	}
	readsFiles := u >= readsLog && u != backsUp && !strings.HasPrefix(w.nameOf(used), "http")
	switch {
	case slices.ContainsFunc(asked, func(way int) bool { return way != used }):
		return fmt.Sprintf("it has asked the brokers %v, want only that of %s", asked, wayNames[used])
	case misused && got.Code != command.ExitUsage && !strings.Contains(got.Stderr, "use only one of --data and --url"):
		return "want a usage error"
	case lacksFolder && (got.Code == 0 || !strings.Contains(got.Stderr, w.nameOf(s.want()))):
		return "it must fail, and name the broker that it cannot use"
	case used == nowhere && names("Changed ", nowhere):
		return "it claims a change"
	case used == nowhere:
		return ""
	case len(asked) == 0 && u != sendsNothing && !readsFiles:
		return "it has not asked the broker of " + wayNames[used]
	case got.Code != 0 && (u == sends || u == readsLog || u == replays || u == readsFolder):
		return "it has failed with the broker of " + wayNames[used]
	case u == changesFolder && !names("millrace ", used):
		return "its error does not name the folder of " + wayNames[used]
	case names("Changed ", used) != (u == changes || u == sends || u == replays):
		return "it must name its broker if, and only if, it has changed it"
	case names("warning: ", nowhere):
		return "it warns"
	}
	return ""
}

// nameOf returns the text by which messages name a broker.
func (w *world) nameOf(way int) string {
	switch way {
	case nowhere:
		return ""
	case byLeftover:
		return "millrace-data"
	}
	return w.addresses[way]
}

// TestEveryCommandRefusesAnExtraArgument adds more words to each command line than any command has optional arguments.
func TestEveryCommandRefusesAnExtraArgument(t *testing.T) {
	w := newWorld(t)
	s := setting(1 << byDataVariable)
	w.enter(t, s)
	root := main.RootCommand()
	const extra = " extra extra extra extra"
	for u, lines := range commandUses {
		for _, line := range lines {
			name, _, hasArguments := strings.Cut(line, ":")
			if u == ownBroker || takesAList(root, name) {
				continue
			}
			if !hasArguments {
				line += ":"
			}
			w.takeAsked()
			got := w.run(t, s, line+extra)
			if asked := w.takeAsked(); got.Code != command.ExitUsage && got.Code != 64 || len(asked) > 0 {
				t.Errorf("%s: exit code %d after asking %v; stderr %q", line, got.Code, asked, got.Stderr)
			}
		}
	}
}

// takesAList reports whether a command's last argument can be repeated.
func takesAList(root *cobra.Command, name string) bool {
	if c, _, err := root.Find(strings.Fields(name)); err == nil && c.HasParent() {
		return strings.Contains(c.Use, "…")
	}
	_, verb, _ := strings.Cut(name, " ")
	return name == "rabbitmqadmin list" || slices.Contains(strings.Fields(`set_user_tags set_vhost_tags enable disable is_enabled list_queues
		list_exchanges list_bindings list_connections list_channels list_consumers list_vhosts list_feature_flags list_deprecated_features
		list_unresponsive_queues`), verb)
}
