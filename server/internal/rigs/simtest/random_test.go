package simtest_test

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

var (
	seeds   = flag.String("sim.seeds", "", "the first and the last seed, such as 30-299; by default the size of the test run decides")
	lists   = flag.String("sim.lists", "testdata/*.faults", "the pattern of the files with lists of faults")
	replays = flag.Int("sim.replays", 0, "how often each list is played; by default the size of the test run decides")
)

func TestRandomFaults(t *testing.T) {
	first, last := uint64(0), testsize.Pick[uint64](5, 300, 2000)-1
	if *seeds != "" {
		if _, err := fmt.Sscanf(*seeds, "%d-%d", &first, &last); err != nil {
			t.Fatalf("-sim.seeds needs a range such as 30-299: %v", err)
		}
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { play(t, seed, planOf(seed)) })
	}
}

// Goroutines run in another order each time, so a list that has failed once may need many replays to fail again.
func TestListsThatHaveFailed(t *testing.T) {
	paths, err := filepath.Glob(*lists)
	if len(paths) == 0 {
		t.Fatalf("no file matches %s: %v", *lists, err)
	}
	times := *replays
	if times == 0 {
		times = testsize.Pick(1, 1, 50)
	}
	for _, path := range paths {
		p, err := readPlan(path)
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint64(times) {
			t.Run(fmt.Sprint(filepath.Base(path), " ", i), func(t *testing.T) { play(t, i, p) })
		}
	}
}

// falseAlarm matches what a node logs if it has lost data. No fault here damages a synced byte.
var falseAlarm = regexp.MustCompile(`.*(damaged|corrupt|has lost records|may be missing|unusable).*`)

// tornWrite matches the warnings about unsynced writes that a power cut has torn: the last batch, or a new segment's header.
var tornWrite = regexp.MustCompile(`unless a crash interrupted that write|damaged header rewritten`)

// play runs clients while the faults come and go. The seed decides on raft ids and election timeouts.
func play(t *testing.T, seed uint64, p plan) {
	cryptotest.SetGlobalRandom(t, seed)
	played := []string{fmt.Sprintf(headFormat, p.machines, p.groups)}
	defer func() {
		if t.Failed() || testing.Verbose() {
			t.Logf("to replay these faults, save them in testdata/NAME.faults:\n%s", strings.Join(played, "\n"))
		}
	}()
	simtest.RunOn(t, p.machines, func(s *simtest.Sim) {
		var groups []*clients
		for group := range p.groups {
			groups = append(groups, newClients(s, group))
		}
		s.Groups, s.PowerCuts, s.RetainTime = p.groups, true, history
		s.Promoted = func(server *simtest.Server) { groups[server.Group].promoted(server) }
		s.StartAll()

		var running sync.WaitGroup
		ctx, stop := context.WithCancel(s.Context())
		defer stop()
		for _, c := range groups {
			c.start(ctx, &running)
		}
		s.Go(running.Wait)
		for _, f := range p.faults {
			leader := s.LeaderOf(f.group)
			m := append([]*simtest.Machine{leader}, s.Others(leader)...)[f.node]
			second := s.Others(m)[f.other]
			played = append(played, fmt.Sprintf("%-72v # at %s on %s, with %s; %s leads", f, time.Now().Format("04:05.000"), m.Name, second.Name, leader.Name))
			s.Note("fault: %v, on %s", f, m.Name)
			kinds[kindOf(f.kind)].play(scene{s, f, m, second})
			outlast(f.lasts, groups)
			heal(s)
		}
		stop()
		running.Wait()

		s.AwaitEqual()
		for _, c := range groups {
			c.check()
		}
		s.AwaitEqual()
		for _, m := range s.Machines {
			m.Kill()
			m.Verify()
		}
		for _, line := range falseAlarm.FindAllString(s.Logged(), -1) {
			if !tornWrite.MatchString(line) {
				s.Errorf("a fault was taken for damage: %s", line)
			}
		}
		if s.Promotions.Load() == 0 {
			s.Error("no promotion was compared with a fresh start")
		}
	})
}

func outlast(d time.Duration, groups []*clients) {
	setIdle := func(idle bool) {
		for _, c := range groups {
			c.idle.Store(idle)
		}
	}
	simtest.Pass(min(d, time.Second))
	setIdle(true)
	simtest.Pass(d - time.Second)
	setIdle(false)
}

func heal(s *simtest.Sim) {
	s.Note("heal")
	s.Heal()
	for _, m := range s.Machines {
		m.Resume()
		m.Full.Store(false)
		if m.Set() == nil {
			m.Start()
		}
	}
	simtest.Pass(time.Second) // until the reports are current
	s.AwaitHealthy()
}
