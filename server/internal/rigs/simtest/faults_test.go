package simtest_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

// scene is where a fault happens.
type scene struct {
	*simtest.Sim
	fault
	m, second *simtest.Machine
}

type kind struct {
	name string
	play func(scene)
}

// kinds are the faults. A new one changes what each seed plays, but not the lists in testdata. heal undoes all of them.
var kinds = []kind{
	{"stop", func(s scene) { s.m.Stop() }},
	{"cut", func(s scene) { s.CutPower(s.operations, s.m) }},
	{"cut-all", func(s scene) { s.CutPower(s.operations, append([]*simtest.Machine{s.m}, s.Others(s.m)...)...) }},
	{"cut-all-while-hung", func(s scene) {
		for _, m := range s.Machines {
			if m != s.m || s.operations%2 == 0 {
				m.Hang()
			}
		}
		simtest.Pass(200 * time.Millisecond)
		s.CutPower(0, s.Machines...)
	}},
	{"cut-all-while-slow", func(s scene) { // records arrive during syncs
		for i, m := range s.Machines {
			m.LogSyncTime.Store(int64(time.Duration(i+1) * 30 * time.Millisecond))
		}
		simtest.Pass(500 * time.Millisecond)
		s.CutPower(s.operations, s.Machines...)
		for _, m := range s.Machines {
			m.LogSyncTime.Store(0)
		}
	}},
	{"cut-in-turn", func(s scene) { // the others go on without it, and then they fail too
		s.CutPower(s.operations, s.m)
		s.LeaderOf(s.group)
		s.CutPower(s.operations, s.Others(s.m)...)
	}},
	{"cut-in-election", func(s scene) {
		s.CutPower(0, s.LeaderOf(s.group))
		if s.m.Set() != nil {
			s.CutPower(1+s.operations/2, s.m)
		}
	}},
	{"cut-in-recovery", func(s scene) {
		s.CutPower(s.operations, s.m)
		s.m.Start()
		s.CutPower(1+s.operations, s.m)
	}},
	{"cut-in-return", func(s scene) { // a former leader removes its uncommitted records
		s.Isolate(s.m)
		simtest.Pass(2 * time.Second)
		s.Heal()
		s.CutPower(1+s.operations/2, s.m)
	}},
	{"cut-in-copy", func(s scene) {
		s.m.Kill()
		s.m.Empty()
		s.m.Start()
		s.CutPower(1+2*s.operations, s.m)
	}},
	{"empty", func(s scene) { s.m.Kill(); s.m.Empty() }},
	{"lose-index", func(s scene) {
		s.CutPower(s.operations, s.m)
		s.Must(os.RemoveAll(filepath.Join(s.m.Folder(s.group), "index")))
	}},
	{"isolate", func(s scene) { s.Isolate(s.m) }},
	{"isolate-two-leaders", func(s scene) {
		first := s.LeaderOf(s.group)
		s.Isolate(first)
		s.Await("another leader", func() bool { return s.LeaderOf(s.group) != first })
		s.Heal()
		s.Isolate(s.LeaderOf(s.group))
	}},
	{"block-one-way", func(s scene) { s.Block(s.m, s.second) }},
	{"block-both-ways", func(s scene) { s.Separate(s.m, s.second) }},
	{"silence", func(s scene) { s.m.Silence(s.lasts) }},
	{"hang", func(s scene) { s.m.Hang() }},
	{"fill", func(s scene) { s.m.Full.Store(true) }},
	{"transfer", func(s scene) { _ = s.LeaderOf(s.group).Set().Transfer(s.Context(), s.group, s.m.Name) }}, // it may be refused
}

func kindOf(name string) int {
	return slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })
}

// fault names its machines by their roles, because a replay elects other leaders.
type fault struct {
	kind       string
	group      int
	node       int // 0 is the group's leader, and the other machines follow
	other      int // among the machines except that one
	operations int // of the disk, before a power cut
	lasts      time.Duration
}

const (
	headFormat  = "machines=%s groups=%d"
	faultFormat = "%s group=%d node=%d other=%d operations=%d lasts=%dms"
)

func (f fault) String() string {
	return fmt.Sprintf(faultFormat, f.kind, f.group, f.node, f.other, f.operations, f.lasts.Milliseconds())
}

// plan is a cluster and a list of faults.
type plan struct {
	machines string
	groups   int
	faults   []fault
}

// planOf gives one seed in five several groups, and half of those more machines than a group has voters.
func planOf(seed uint64) plan {
	p, count := plan{machines: "abc", groups: 1}, 8
	switch seed % 10 {
	case 4:
		p.groups, count = 2, 5
	case 9:
		p.machines, p.groups, count = "abcd", 3, 4
	}
	random := rand.New(rand.NewPCG(seed, 0))
	for range count {
		p.faults = append(p.faults, fault{
			kind: kinds[random.IntN(len(kinds))].name, group: random.IntN(p.groups),
			node: random.IntN(2) * random.IntN(len(p.machines)), other: random.IntN(len(p.machines) - 1),
			operations: random.IntN(40), lasts: time.Duration(random.IntN(1<<(8+random.IntN(7)))) * time.Millisecond,
		})
	}
	return p
}

// readPlan reads what a failed run has printed. A # begins a comment.
func readPlan(path string) (p plan, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return p, err
	}
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		switch line = strings.TrimSpace(line); {
		case line == "":
		case p.machines == "":
			_, err = fmt.Sscanf(line, headFormat, &p.machines, &p.groups)
		default:
			var f fault
			if _, err = fmt.Sscanf(line, faultFormat, &f.kind, &f.group, &f.node, &f.other, &f.operations, &f.lasts); kindOf(f.kind) < 0 {
				err = fmt.Errorf("there is no fault %q", f.kind)
			}
			f.lasts *= time.Millisecond
			p.faults = append(p.faults, f)
		}
		if err != nil {
			return p, fmt.Errorf("%s: %q: %w", path, line, err)
		}
	}
	return p, nil
}
