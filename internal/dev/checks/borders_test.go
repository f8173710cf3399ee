package checks

import (
	"go/ast"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestNothingAboveTheBrokerTakesAHostsLocks(t *testing.T) {
	below := []string{"broker", "topology", "past", "events", "deadletter", "intake", "store", "timeline", "state", "state/running", "coretest"}
	locking := regexp.MustCompile(`\.(LockQueues|QueuesInTurn|Transfers\.R?Lock|Topology)\b`)
	for _, f := range goFiles(t) {
		if !within(f.dir, "server") || slices.Contains(below, strings.TrimPrefix(f.dir, "server/internal/")) {
			continue
		}
		if use := locking.Find(f.text); use != nil {
			t.Errorf("%s uses %s; call a query in server/internal/state/query.go, or add one", f.path, use)
		}
	}
}

func TestOnlyTestsUseTheBrokersInternals(t *testing.T) {
	use := regexp.MustCompile(`\.Internals\(`)
	for _, f := range goFiles(t) {
		if !f.test && f.dir != "server/internal/coretest" && use.Match(f.text) {
			t.Errorf("%s uses Broker.Internals; call a method of the broker, or add one", f.path)
		}
	}
}

func TestTestsUseTheKitsClients(t *testing.T) {
	framing := regexp.MustCompile(`\b(mqtt\.ParsePacket|amqp\.ParseFrame)\(`)
	for _, f := range goFiles(t) {
		exempt := within(f.dir, "internal/dev/mqtttest", "internal/dev/amqp091test", "server/amqp", "server/mqtt", "benchmarks/load") ||
			f.path == "server/internal/frontend/amqp091/external_test.go"
		if (f.test || within(f.dir, "internal/dev")) && !exempt && framing.Match(f.text) {
			t.Errorf("%s reads frames itself; use mqtttest or amqp091test", f.path)
		}
	}
}

// typeCheck resolves the names that a package declares itself. Its imports stay unresolved, so nothing is compiled.
func typeCheck(t *testing.T, dir string) (*types.Package, *types.Info) {
	var syntax []*ast.File
	for _, f := range goFiles(t) {
		if f.dir == dir && !f.test {
			syntax = append(syntax, f.syntax)
		}
	}
	info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}}
	pkg, _ := (&types.Config{Error: func(error) {}}).Check(dir, goFiles(t)[0].fset, syntax, info)
	return pkg, info
}

// centralTypes lists the types that would otherwise gain methods with every feature, and their parts.
var centralTypes = []struct {
	dir, name  string
	maxMethods int
	parts      map[string]string // by type, the prefix of the files that own its fields
}{
	{"server/internal/queue", "Queue", 200, map[string]string{
		"annotated": "annotations", "consumerSet": "consumer_set", "deadLetters": "dead_letters", "declines": "declines", "demand": "demand",
		"grace": "grace", "Horizon": "horizon", "journal": "journal", "keys": "keys", "groups": "keys", "line": "line",
		"Restores": "restores", "retiming": "retime", "Stats": "stats", "Stream": "stream", "Waits": "waits",
	}},
	{"server/internal/broker", "Connection", 120, map[string]string{
		"Confirms": "confirms", "SessionConfirms": "confirms", "Memory": "memory", "Outlet": "outlet", "routeCounts": "published", "Quota": "quota",
		"Replies": "replies", "replySender": "replies", "Rights": "rights", "routes": "routes", "settlements": "settlements", "borrowed": "stamp",
		"Throttle": "throttle", "Traces": "traces", "transaction": "transaction", "transactional": "transactional", "XA": "xa", "Work": "xa",
	}},
	{"server/internal/cluster", "replica", 100, map[string]string{"writeQueue": "write_queue", "syncMark": "sync_mark"}},
	{"server/internal/state", "Host", 150, nil},
	{"wal", "Log", 205, nil},
}

func TestCentralTypesAreMadeOfParts(t *testing.T) {
	for _, central := range centralTypes {
		pkg, info := typeCheck(t, central.dir)
		methods := types.NewMethodSet(types.NewPointer(pkg.Scope().Lookup(central.name).Type())).Len()
		t.Logf("%s has %d methods", central.name, methods)
		if methods > central.maxMethods {
			t.Errorf("%s has more than %d methods; give the new ones to a part", central.name, central.maxMethods)
		}
		partOf := map[types.Object]string{}
		for part := range central.parts {
			for field := range pkg.Scope().Lookup(part).Type().Underlying().(*types.Struct).Fields() {
				if field.Name() != "conn" && field.Name() != "session" { // a constructor sets these pointers to the whole
					partOf[field] = part
				}
			}
		}
		for use, field := range info.Selections {
			part, at := partOf[field.Obj()], goFiles(t)[0].fset.Position(use.Pos())
			if part != "" && !strings.HasPrefix(path.Base(at.Filename), central.parts[part]) {
				t.Errorf("%s uses the field %s.%s; call a method of that part", at, part, use.Sel.Name)
			}
		}
	}
}
