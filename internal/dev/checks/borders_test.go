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
	below := []string{
		"broker", "broker/topology", "broker/past", "broker/events", "broker/deadletter", "broker/dryrun", "broker/intake", "broker/tiering",
		"store", "store/timeline", "state", "broker/partstest", "rigs/coretest",
		"rigs/conservation", // its Topology is the log tools' type
	}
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
		if !f.test && !within(f.dir, "server/internal/rigs/coretest", "server/internal/rigs/simtest") && use.Match(f.text) {
			t.Errorf("%s uses Internals; call a method of the broker or the node, or add one", f.path)
		}
	}
}

func TestTestsUseTheKitsClients(t *testing.T) {
	framing := regexp.MustCompile(`\b(mqtt\.ParsePacket|amqp\.ParseFrame)\(`)
	for _, f := range goFiles(t) {
		exempt := within(f.dir, "internal/dev/mqtttest", "internal/dev/amqp091test", "internal/wire/amqp", "internal/wire/mqtt", "benchmarks/load") ||
			f.path == "server/internal/frontend/amqp091/external_test.go"
		if (f.test || within(f.dir, testKits...)) && !exempt && framing.Match(f.text) {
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

// centralTypes lists the types that are made of parts, each with state of its own.
var centralTypes = []struct {
	dir, name string
	parts     map[string]string // by type, the prefix of the files that own its fields
}{
	{"server/internal/queue", "Queue", map[string]string{
		"annotated": "annotations", "consumerSet": "consumer_set", "deadLetters": "dead_letters", "declines": "declines", "demand": "demand",
		"grace": "grace", "Horizon": "horizon", "journal": "journal", "keys": "keys", "groups": "keys", "line": "line",
		"doubts": "doubts", "flagged": "flagged", "Limits": "limits", "Restores": "restores", "Retiming": "retime", "Stats": "stats",
		"Stream": "stream", "Tiering": "stream_tiering", "Usage": "usage", "Waits": "waits",
	}},
	{"server/internal/broker", "Connection", map[string]string{
		"Confirms": "confirms", "SessionConfirms": "confirms", "Memory": "memory", "Outlet": "outlet", "routeCounts": "published", "Quota": "quota",
		"Replies": "replies", "replySender": "replies", "Rights": "rights", "routes": "routes", "settlements": "settlements", "borrowed": "stamp",
		"Throttle": "throttle", "Traces": "traces", "transaction": "transaction", "transactional": "transactional", "XA": "xa", "Work": "xa",
	}},
	{"server/internal/cluster", "replica", map[string]string{"writeQueue": "write_queue", "syncMark": "sync_mark"}},
	{"server/internal/state", "Host", map[string]string{
		"Branches": "branch", "ClientKeys": "client_state", "IndexMemory": "index_memory", "Successors": "successors", "Windows": "windows",
	}},
	{"server/internal/store", "Store", map[string]string{
		"Backups": "backup", "Disk": "disk", "HistoryFloor": "floor", "IndexFolder": "index_folder", "indexRebuild": "rebuild", "queueScanner": "scan_queues",
	}},
	{"wal", "Log", map[string]string{
		"direct": "direct", "pageReleaser": "page_releaser", "sealer": "seal", "snapshots": "snapshots", "sparePool": "spares", "syncer": "sync", "tail": "tail",
	}},
}

func TestOnlyAPartUsesItsFields(t *testing.T) {
	for _, central := range centralTypes {
		pkg, info := typeCheck(t, central.dir)
		partOf := map[types.Object]string{}
		for part := range central.parts {
			for field := range pkg.Scope().Lookup(part).Type().Underlying().(*types.Struct).Fields() {
				if !slices.Contains([]string{"conn", "session", "log", "host"}, field.Name()) { // a constructor sets these pointers to the whole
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

// Every httptest.Server closes the idle connections of the default transport, which can break another test's request.
func TestTestsDoNotUseTheDefaultHTTPClient(t *testing.T) {
	use := regexp.MustCompile(`\bhttp\.(DefaultClient\.|DefaultTransport\.|(Get|Head|Post|PostForm)\()`)
	for _, f := range goFiles(t) {
		if (f.test || within(f.dir, testKits...)) && use.Match(f.text) {
			t.Errorf("%s uses %s; use package apitest", f.path, use.Find(f.text))
		}
	}
}
