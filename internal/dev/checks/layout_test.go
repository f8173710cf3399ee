// Package millrace_test holds what ARCHITECTURE.md and CONTRIBUTING.md say about the whole repository:
// who may import whom, and the rules that a file can be checked for.
package checks

import (
	"bytes"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/millrace-mq/millrace"

// importTable says which of our packages each package may import, and, where the package is to know
// nothing of the outside, what of the standard library it may not. A package below one that is listed
// obeys the same row and may be imported by it. Tests are free.
var importTable = map[string]struct {
	ours      []string
	forbidden []string
}{
	"segment":                           {},
	"router":                            {ours: []string{"internal/selector"}, forbidden: []string{"os", "net", "sync", "context"}},
	"server/amqp":                       {forbidden: []string{"os", "net", "sync", "context"}},
	"server/mqtt":                       {forbidden: []string{"os", "net", "sync", "context"}},
	"wal/internal/aio":                  {},
	"wal":                               {ours: []string{"internal/locktime", "internal/filelock", "segment", "wal/internal/aio"}, forbidden: []string{"net"}},
	"index":                             {ours: []string{"segment"}, forbidden: []string{"net", "time"}},
	"server/internal/queue":             {ours: []string{"index", "segment"}, forbidden: []string{"os", "net", "time", "sync", "context"}},
	"internal/refusal":                  {forbidden: []string{"os", "net", "time", "sync", "context"}},
	"server/internal/budget":            {ours: []string{"internal/refusal"}, forbidden: []string{"os", "net", "time", "context"}},
	"server/internal/dedup":             {ours: []string{"segment"}, forbidden: []string{"os", "net", "time", "sync", "context"}},
	"server/internal/xa":                {forbidden: []string{"os", "net", "time", "sync", "context"}},
	"server/pattern":                    {forbidden: []string{"os", "net", "sync", "context"}},
	"internal/policy":                   {ours: []string{"internal/selector", "internal/schema", "internal/refusal", "router", "server/amqp", "server/pattern"}, forbidden: []string{"os", "net", "sync", "context"}},
	"server/internal/access":            {ours: []string{"internal/schema", "internal/refusal", "server/amqp", "server/pattern"}, forbidden: []string{"os", "net", "context"}},
	"server/internal/access/oauth2":     {ours: []string{"server/internal/access", "internal/certfile", "internal/textfile"}},
	"server/internal/access/httpauth":   {ours: []string{"server/internal/access"}, forbidden: []string{"os"}},
	"server/internal/bridge":            {ours: []string{"internal/certfile", "internal/forward", "internal/schema", "server/amqp", "server/client", "server/internal/access", "server/internal/bridge/amqp10", "server/internal/bridge/numbering", "server/internal/bridge/spec", "server/internal/broker", "server/internal/frontend", "server/internal/state"}},
	"server/internal/bridge/numbering":  {ours: []string{"server/amqp", "server/internal/dedup"}, forbidden: []string{"os", "net", "sync", "context"}},
	"server/internal/bridge/spec":       {ours: []string{"internal/spelling", "server/amqp"}, forbidden: []string{"os", "sync", "context"}},
	"server/internal/bridge/amqp10":     {ours: []string{"server/client", "internal/amqp1", "internal/amqp1client", "internal/forward", "internal/message/sections", "segment", "server/amqp", "server/internal/bridge/spec", "internal/message"}},
	"server/internal/definitions":       {ours: []string{"server/internal/bridge/spec", "internal/spelling", "internal/textfile", "internal/policy", "server/internal/access", "internal/refusal", "server/amqp"}, forbidden: []string{"os", "net", "time", "sync", "context"}},
	"internal/message":                  {ours: []string{"internal/message/trail", "internal/amqp010", "internal/message/xnative", "internal/amqp1", "internal/message/sections", "internal/message/msgfield", "internal/selector", "internal/message/routingkey", "internal/refusal", "router", "segment", "server/amqp", "server/mqtt"}, forbidden: []string{"os", "net", "sync", "context"}},
	"server/internal/state":             {ours: []string{"internal/locktime", "internal/message/trail", "server/internal/dedup", "internal/selector", "internal/refusal", "server/internal/budget", "internal/schema", "internal/message", "server/internal/queue", "internal/policy", "server/internal/access", "router", "index", "segment", "server/amqp"}, forbidden: []string{"os", "net", "context"}},
	"server/internal/timeline":          {ours: []string{"server/internal/state", "server/internal/queue", "index", "segment"}, forbidden: []string{"os", "net"}},
	"server/internal/store":             {ours: []string{"internal/filelock", "server/internal/timeline", "server/internal/group", "server/internal/state", "server/internal/queue", "index", "wal", "segment"}, forbidden: []string{"net"}},
	"server/internal/cluster":           {ours: []string{"internal/filelock", "internal/groupdir", "server/internal/cluster/follower", "server/internal/store", "server/internal/group", "server/internal/access", "server/amqp", "index", "wal", "segment"}},
	"server/internal/cluster/follower":  {ours: []string{"server/internal/access", "server/internal/store", "server/internal/state", "server/internal/group", "wal", "segment"}, forbidden: []string{"os", "net"}},
	"server/internal/deadletter":        {ours: []string{"server/internal/group", "server/internal/state", "internal/message", "server/internal/queue", "router", "wal", "segment"}, forbidden: []string{"os", "net"}},
	"server/internal/past":              {ours: []string{"server/internal/budget", "internal/schema", "server/internal/state", "internal/message", "server/internal/queue", "internal/policy", "server/internal/access", "internal/refusal", "server/amqp", "router", "wal", "segment"}, forbidden: []string{"os", "net"}},
	"server/internal/topology":          {ours: []string{"server/internal/group", "internal/schema", "server/internal/past", "server/internal/deadletter", "server/internal/state", "internal/refusal", "server/internal/queue", "server/internal/definitions", "internal/policy", "server/internal/access", "server/internal/alarm", "router", "wal", "segment", "server/amqp", "server/internal/events"}, forbidden: []string{"os", "net"}},
	"server/internal/broker":            {ours: []string{"server/internal/xa", "internal/amqp1", "internal/selector", "server/internal/timeline", "server/internal/group", "internal/schema", "server/internal/past", "server/internal/topology", "server/internal/deadletter", "server/internal/store", "server/internal/state", "internal/message", "internal/refusal", "server/internal/queue", "server/internal/definitions", "internal/policy", "server/internal/access", "server/internal/alarm", "server/internal/access/backoff", "router", "index", "wal", "segment", "server/amqp", "server/internal/events"}, forbidden: []string{"net"}},
	"server/internal/access/backoff":    {forbidden: []string{"os", "net", "context"}},
	"server/internal/events":            {ours: []string{"server/internal/bridge/spec", "server/internal/group", "internal/schema", "server/internal/deadletter", "server/internal/state", "internal/message", "server/internal/queue", "server/internal/access", "router", "wal", "segment", "server/amqp"}, forbidden: []string{"os", "net"}},
	"server/internal/group":             {ours: []string{"wal", "segment"}, forbidden: []string{"net"}},
	"server/internal/alarm":             {ours: []string{"wal", "segment"}, forbidden: []string{"net", "context"}},
	"server/internal/transport":         {},
	"server/internal/cluster/peer":      {ours: []string{"internal/textfile", "server/internal/transport"}},
	"server/internal/frontend":          {ours: []string{"server/internal/access/backoff", "router", "server/internal/transport", "server/internal/broker", "server/internal/alarm", "server/internal/queue", "server/internal/access", "wal", "segment"}},
	"server/internal/frontend/amqp091":  {ours: []string{"internal/message/trail", "internal/policy", "internal/amqp010", "server/internal/frontend", "server/internal/topology", "internal/message", "internal/refusal", "server/internal/broker", "server/internal/alarm", "server/internal/queue", "server/internal/access", "wal", "segment", "server/amqp"}, forbidden: []string{"os"}},
	"server/internal/frontend/amqp010":  {ours: []string{"internal/amqp010", "internal/selector", "server/internal/frontend", "server/internal/frontend/amqp010/entity", "server/internal/broker", "internal/message", "internal/policy", "server/internal/queue", "server/internal/access", "server/internal/alarm", "internal/refusal", "server/internal/xa", "server/amqp", "router", "segment", "wal"}},
	"server/internal/frontend/mqtt":     {ours: []string{"server/internal/budget", "internal/schema", "server/internal/frontend", "server/internal/topology", "server/internal/state", "internal/message", "internal/refusal", "server/internal/broker", "server/internal/alarm", "server/internal/queue", "server/internal/access", "router", "wal", "segment", "server/amqp", "server/mqtt"}},
	"server/internal/metrics":           {ours: []string{"server/internal/bridge", "server/internal/cluster", "server/internal/access", "server/internal/monitor", "server/internal/broker", "server/internal/queue", "server/internal/alarm", "wal"}, forbidden: []string{"os"}},
	"server/internal/monitor":           {ours: []string{"server/internal/bridge", "internal/message", "server/internal/timeline", "server/internal/cluster", "server/internal/broker", "server/internal/state", "server/internal/queue", "internal/policy", "server/internal/alarm", "wal", "segment"}, forbidden: []string{"net", "net/http"}},
	"server/internal/admin":             {ours: []string{"server/internal/cluster/directory", "server/internal/bridge/spec", "server/internal/bridge", "internal/amqp1", "internal/message/sections", "server/pattern", "server/internal/timeline", "server/internal/cluster", "server/internal/access/backoff", "server/internal/budget", "server/internal/frontend", "server/internal/frontend/mqtt", "server/internal/past", "server/internal/monitor", "server/internal/topology", "server/internal/broker", "server/internal/state", "internal/message", "server/internal/queue", "server/internal/definitions", "internal/policy", "server/internal/access", "internal/refusal", "server/internal/alarm", "internal/textfile", "router", "wal", "segment", "server/amqp"}, forbidden: []string{"os/exec"}},
	"server/internal/console":           {forbidden: []string{"os", "net", "time"}},
	"server/internal/cluster/directory": {ours: []string{"server/internal/access", "server/amqp"}, forbidden: []string{"os", "net"}},
	"server/internal/cluster/replicas":  {ours: []string{"internal/groupdir", "server/internal/cluster", "server/internal/group", "server/internal/cluster/placement"}},
	"server/internal/cluster/placement": {forbidden: []string{"os", "net", "time"}},
	"internal/filelock":                 {},
	"internal/locktime":                 {},
	"internal/groupdir":                 {},
	"server/internal/role/reception":    {ours: []string{"server/internal/access", "server/internal/access/backoff", "server/internal/frontend", "server/internal/frontend/amqp010", "server/internal/frontend/amqp091", "server/internal/frontend/amqp1", "server/internal/frontend/mqtt"}},
	"server/internal/role/relay":        {ours: []string{"server/internal/access", "server/internal/frontend"}},
	"server/control":                    {},
	"server":                            {ours: []string{"internal/groupdir", "router", "server/internal/events", "server/internal/cluster/directory", "internal/refusal", "server/internal/cluster/replicas", "server/internal/bridge/federation", "server/internal/role/reception", "server/internal/bridge", "internal/textfile", "internal/policy", "server/internal/frontend", "server/internal/admin", "server/internal/console", "server/internal/monitor", "server/internal/store", "server/internal/access/httpauth", "server/internal/access/oauth2", "internal/certfile", "server/control", "server/internal/frontend/amqp010", "server/internal/frontend/amqp091", "server/internal/frontend/amqp1", "server/internal/frontend/amqp1/node", "server/internal/frontend/mqtt", "server/internal/definitions", "server/internal/broker", "server/internal/access", "server/internal/alarm", "wal", "segment", "server/internal/metrics", "server/internal/cluster", "server/internal/cluster/follower", "server/internal/group", "server/internal/cluster/peer", "server/internal/role/relay"}},
	"server/client":                     {ours: []string{"internal/certfile", "server/amqp", "server/internal/transport"}},
	"tools":                             {ours: []string{"internal/filelock", "internal/groupdir", "internal/forward", "internal/message/sections", "internal/schema", "internal/textfile", "server/control", "server/client", "tools/archive", "tools/internal/search", "tools/republish", "wal", "index", "segment", "router", "server/amqp", "tools/history", "tools/selection", "tools/render", "tools/command", "tools/terminal", "tools/wholefile"}},
	"tools/history":                     {ours: []string{"internal/message/trail", "internal/message/msgfield", "internal/selector", "internal/message/routingkey", "internal/schema", "segment", "router", "server/amqp", "server/pattern"}, forbidden: []string{"os", "net", "sync", "context"}},
	"tools/selection":                   {ours: []string{"internal/message/sections", "internal/message/routingkey", "segment", "router", "server/amqp", "tools/history"}, forbidden: []string{"os", "net", "sync", "context"}},
	"tools/render":                      {ours: []string{"internal/amqp010", "internal/message/xnative", "internal/message/sections", "internal/schema", "segment", "server/amqp", "tools/history", "tools/terminal"}, forbidden: []string{"os", "net", "sync", "context"}},
	"tools/internal/search":             {ours: []string{"internal/message/xnative", "internal/message/sections", "segment", "server/amqp", "server/mqtt", "tools/render"}, forbidden: []string{"os", "net", "time", "sync", "context"}},
	"tools/archive":                     {ours: []string{"segment"}, forbidden: []string{"os", "net", "sync", "context"}},
	"tools/republish":                   {ours: []string{"internal/message/routingkey", "internal/message/sections", "internal/message/xnative", "server/client", "server/amqp", "segment", "tools/archive", "tools/wholefile"}},
	"tools/operate":                     {ours: []string{"server/control", "tools/command", "tools/selection", "tools/terminal", "tools/wholefile"}},
	"tools/command":                     {ours: []string{"internal/spelling", "tools/terminal"}},
	"internal/dev/chaos":                {ours: []string{"internal/amqp1", "internal/dev/amqp1test", "internal/dev/conservation", "internal/groupdir", "internal/dev/smalldisk", "server/control", "server/mqtt", "wal", "segment"}},
	"tools/terminal":                    {},
	"tools/wholefile":                   {forbidden: []string{"net", "time"}},
	"internal/amqp1client":              {ours: []string{"internal/buffered", "internal/amqp1"}},
	"internal/buffered":                 {},
	"benchmarks":                        {ours: []string{"internal/amqp1client", "internal/buffered", "internal/amqp010", "internal/amqp1", "tools/command", "tools/terminal", "server/client", "server/amqp", "server/mqtt", "server/control"}},
	"internal/forward":                  {ours: []string{"server/client", "server/amqp"}, forbidden: []string{"os"}},
	"internal/schema":                   {ours: []string{"router", "server/amqp"}, forbidden: []string{"os", "net", "time", "sync", "context"}},
	"internal/message/routingkey":       {ours: []string{"internal/message/xnative", "segment", "server/amqp"}, forbidden: []string{"os", "net", "time", "sync", "context"}},
	"internal/message/trail":            {ours: []string{"server/amqp"}, forbidden: []string{"os", "net", "time", "sync", "context"}},
	"internal/message/xnative":          {ours: []string{"segment", "server/amqp"}, forbidden: []string{"os", "net", "time", "sync", "context"}},
	"internal/message/sections":         {ours: []string{"internal/amqp1", "segment", "server/amqp"}, forbidden: []string{"os", "net", "sync", "context"}},
	"internal/amqp1":                    {forbidden: []string{"os", "net", "time", "sync", "context"}},
	"internal/amqp010":                  {forbidden: []string{"os", "net", "time", "context"}},
	"internal/selector":                 {forbidden: []string{"os", "net", "time", "sync", "context"}},
	"internal/message/msgfield":         {ours: []string{"internal/message/xnative", "internal/amqp1", "internal/message/sections", "internal/selector", "segment", "server/amqp"}, forbidden: []string{"os", "net", "time", "sync", "context"}},
	"internal/spelling":                 {forbidden: []string{"os", "net", "time", "sync", "context"}},
	"internal/textfile":                 {forbidden: []string{"os", "net", "time", "sync", "context"}},
	"internal/certfile":                 {ours: []string{"internal/textfile"}, forbidden: []string{"os", "net", "time", "sync", "context"}},
	"internal/trim":                     {forbidden: []string{"os", "net"}},
	"internal/dev/smalldisk":            {ours: []string{"internal/dev/testsize"}, forbidden: []string{"net"}},
	"internal/dev/amqp1test":            {ours: []string{"internal/amqp1"}},
	"internal/dev/amqp010test":          {ours: []string{"internal/amqp010"}},
	"server/internal/servertest":        {ours: []string{"internal/dev/amqp1test", "server"}},
	"internal/dev/conservation":         {ours: []string{"internal/groupdir", "internal/schema", "segment", "server/amqp", "tools/history", "wal"}},
	"internal/dev/brokertest":           {},
	"server/internal/modeltest":         {forbidden: []string{"os", "net", "time", "sync", "context"}},
	"server/internal/permtest":          {},
	"internal/e2e":                      {},
	"internal/dev/testsize":             {forbidden: []string{"net", "time"}},
	"cmd/millrace/settings":             {ours: []string{"internal/spelling", "internal/textfile", "tools/command", "tools/terminal"}, forbidden: []string{"os", "time", "sync", "context"}},
	"cmd/millrace":                      {ours: []string{"cmd/millrace/settings", "internal/trim", "server", "server/control", "tools", "tools/command", "tools/operate", "benchmarks", "wal"}},

	"server/internal/frontend/amqp1":          {ours: []string{"internal/message/sections", "internal/amqp1", "internal/selector", "server/internal/frontend", "server/internal/frontend/amqp1/node", "server/internal/broker", "internal/message", "internal/policy", "server/internal/queue", "server/internal/access", "server/internal/alarm", "internal/refusal", "server/amqp", "segment", "wal"}},
	"server/internal/frontend/amqp010/entity": {ours: []string{"internal/amqp010", "server/internal/broker", "server/internal/topology", "server/internal/state", "internal/message", "internal/policy", "server/internal/queue", "server/internal/access", "internal/refusal", "server/amqp", "router", "wal"}, forbidden: []string{"os", "net", "time", "context"}},

	"server/internal/bridge/federation": {ours: []string{"internal/selector", "internal/schema", "internal/message/sections", "server/internal/queue", "internal/forward", "internal/message/trail", "router", "server/amqp", "server/client", "server/internal/access", "server/internal/bridge", "server/internal/bridge/spec", "server/internal/broker", "internal/policy", "server/internal/state"}, forbidden: []string{"os", "net"}},

	"server/internal/frontend/amqp1/filter": {ours: []string{"internal/amqp1", "internal/selector", "internal/policy", "server/amqp"}, forbidden: []string{"os", "net", "sync", "context"}},
	"server/internal/frontend/amqp1/node":   {ours: []string{"internal/amqp1", "server/internal/frontend/amqp1/filter", "server/internal/broker", "server/internal/topology", "server/internal/state", "internal/message", "server/internal/queue", "server/internal/access", "internal/refusal", "server/amqp", "router", "wal"}, forbidden: []string{"os", "net", "time", "context"}},
}

func TestPackagesImportOnlyWhatStandsBelowThem(t *testing.T) {
	for _, f := range goFiles(t) {
		if f.test {
			continue
		}
		own := tableRow(f.dir)
		row, ok := importTable[own]
		if !ok {
			t.Errorf("%s: package %s is not in the import table; give it a row there and in ARCHITECTURE.md", f.path, f.dir)
			continue
		}
		for _, imported := range f.syntax.Imports {
			name, err := strconv.Unquote(imported.Path.Value)
			if err != nil {
				t.Fatalf("%s: %v", f.path, err)
			}
			if slices.Contains(row.forbidden, name) {
				t.Errorf("%s imports %s, which %s must not know", f.path, name, own)
			}
			name, ours := strings.CutPrefix(name, module+"/")
			if !ours {
				continue
			}
			if target := tableRow(name); target != own && !slices.Contains(row.ours, target) {
				t.Errorf("%s imports %s; of ours %s may import only %q", f.path, name, own, row.ours)
			}
		}
	}
}

// tableRow finds the row of a package: its own or that of the nearest package above it, but internal
// packages have their own.
func tableRow(dir string) string {
	for d := dir; d != "."; d = path.Dir(d) {
		if _, ok := importTable[d]; ok {
			return d
		}
		if path.Base(path.Dir(d)) == "internal" {
			break
		}
	}
	return dir
}

func TestEveryPackageTellsAboutItself(t *testing.T) {
	type state struct{ command, documented bool }
	packages := map[string]state{}
	for _, f := range goFiles(t) {
		if f.test {
			continue
		}
		s := packages[f.dir]
		s.command = f.syntax.Name.Name == "main"
		inPlace := s.command || path.Base(f.path) == "doc.go"
		s.documented = s.documented || inPlace && f.syntax.Doc != nil
		packages[f.dir] = s
	}
	for dir, s := range packages {
		if !s.documented && s.command {
			t.Errorf("command %s has no package comment", dir)
		} else if !s.documented {
			t.Errorf("package %s has no doc.go with a package comment", dir)
		}
	}
}

// The time of day may be set at any moment: lifetimes, delays and time-outs are reckoned by Broker.Now.
func TestTheTimeOfDayIsNotElapsedTime(t *testing.T) {
	for _, f := range goFiles(t) {
		if f.test || f.dir != "server/internal/broker" && !strings.HasPrefix(f.dir, "server/internal/frontend") {
			continue
		}
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			read, ok := n.(*ast.SelectorExpr)
			if !ok || read.Sel.Name != "UnixMilli" && read.Sel.Name != "UnixNano" {
				return true
			}
			if call, ok := read.X.(*ast.CallExpr); ok && isCall(call, "time", "Now") {
				t.Errorf("%s reckons with the time of day; ask Broker.Now", f.fset.Position(read.Pos()))
			}
			return true
		})
	}
}

func isCall(call *ast.CallExpr, pkg, name string) bool {
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || selector.Sel.Name != name {
		return false
	}
	x, ok := selector.X.(*ast.Ident)
	return ok && x.Name == pkg
}

func TestNothingNamesAFolderBesideTheRepository(t *testing.T) {
	beside := []byte("../" + "shared")
	for _, name := range files(t) {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(text, beside) {
			t.Errorf("%s mentions %s, which is not part of the repository", name, beside)
		}
	}
}

// The code names the clause that a line obeys; docs/conformance.md is where a clause is explained.
func TestEveryClauseCitedIsExplained(t *testing.T) {
	const page = "docs/conformance.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	clause := regexp.MustCompile(`\b(WIRE|HDR|ERR|CONN|CHAN|EXCH|ROUTE|TOPIC|HEADERS|CC|AE|QUEUE|QARG|PUB|CONF|TX|QOS|CONS|ACK|REPLY|FLOW|TTL|DLX|LEN|PRIO|SAC|QQ|STR|POL|AUTH|ORD|DUR|API|DEF)-[0-9]{2}\b`)
	number := regexp.MustCompile(`-[0-9]{2}`) // rules out most lines much faster than clause does
	explained := map[string]bool{}
	for _, line := range strings.Split(string(text), "\n") {
		// A line of a table that begins with a clause explains it.
		if id := clause.FindString(line); id != "" && strings.HasPrefix(line, "| "+id) {
			explained[id] = true
		}
	}
	for _, f := range goFiles(t) {
		for line := range bytes.Lines(f.text) {
			if !number.Match(line) {
				continue
			}
			for _, id := range clause.FindAllString(amqp1Rule.ReplaceAllString(string(line), ""), -1) {
				if !explained[id] {
					t.Errorf("%s cites %s, which %s does not explain", f.path, id, page)
					explained[id] = true // once is enough
				}
			}
		}
	}
}

// goFile is one file of ours. path and dir are relative to the repository, with slashes.
type goFile struct {
	path, dir string
	test      bool
	text      []byte
	syntax    *ast.File
	fset      *token.FileSet
}

// parsedFiles caches the result of goFiles. The tests that call goFiles do not run in parallel.
var parsedFiles []goFile

func goFiles(t *testing.T) []goFile {
	t.Helper()
	if parsedFiles != nil {
		return parsedFiles
	}
	var found []goFile
	for _, name := range files(t) {
		dir := path.Dir(name)
		if path.Ext(name) != ".go" || dir == "." { // this file holds strings that it looks for
			continue
		}
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		fset := token.NewFileSet()
		syntax, err := parser.ParseFile(fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		found = append(found, goFile{name, dir, strings.HasSuffix(name, "_test.go"), text, syntax, fset})
	}
	if len(found) == 0 {
		t.Fatal("no Go file found: the test does not run in the root of the repository")
	}
	parsedFiles = found
	return found
}

// files lists the repository's files: not what tools and brokers leave behind, not other modules.
func files(t *testing.T) []string {
	t.Helper()
	var names []string
	err := filepath.WalkDir(".", func(name string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // something temporary
			return nil
		}
		if err != nil {
			return err
		}
		if !entry.IsDir() {
			if entry.Type().IsRegular() {
				names = append(names, filepath.ToSlash(name))
			}
			return nil
		}
		switch entry.Name() {
		case ".git", "bin", "millrace-data", "testdata", "node_modules":
			return fs.SkipDir
		}
		if _, err := os.Stat(filepath.Join(name, "go.mod")); err == nil && name != "." {
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}
