package main

import (
	"slices"
	"strings"
)

// lanes says which files and folders need which lane of .ci/run, besides rules and lint. The prefix server/internal/ is left out. It follows the
// table of rigs in CONTRIBUTING.md.
var lanes = []struct{ name, paths string }{
	{"unit", "docs cmd wal segment index access admin broker queue rules state store rigs"},
	{"e2e", "README.md docs cmd server tools router wal internal/e2e internal/message internal/policy internal/wire internal/dev/brokertest"},
	{"models", "access admin broker frontend queue rules state rigs/modeltest rigs/permtest rigs/conservation"},
	{"contract", "admin bridge frontend tools/operate internal/e2e/contract internal/e2e/floods"},
	{"race", "wal internal/forward broker state store frontend bridge cluster group role"},
	{"race-rest", "index benchmarks admin offsite queue"},
	{"cluster", "cluster group role rigs/chaos rigs/simtest rigs/powercut"},
	{"matrix", "cluster group role rigs/permtest"},
	{"upgrade", "segment internal/schema cluster role"},
	{"storage", "wal segment index store internal/dev/crash internal/dev/smalldisk"},
	{"backups", "offsite role/backup internal/bucket internal/dev/seaweed"},
	{"clients", "frontend admin/console internal/wire internal/dev/clients"},
	{"peers", "bridge internal/forward internal/e2e/contract"},
	{"portable", "internal/sys segment/pages_linux.go segment/pages_portable.go wal/internal/aio"},
	{"packaging", "tools/packaging"},
}

func lanesFor(files []string) []string {
	names := []string{"rules", "lint"}
	for _, lane := range lanes {
		for path := range strings.FieldsSeq(lane.paths) {
			if slices.ContainsFunc(files, func(file string) bool { return isIn(file, path) || isIn(file, "server/internal/"+path) }) {
				names = append(names, lane.name)
				break
			}
		}
	}
	return names
}

func isIn(file, path string) bool { return file == path || strings.HasPrefix(file, path+"/") }
