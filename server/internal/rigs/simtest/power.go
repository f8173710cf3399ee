package simtest

import (
	"errors"
	"math/rand/v2"
	"os"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/rigs/powercut"
)

// CutPower ends running machines at once, and leaves in their folders what a power cut may leave. It needs [Sim.PowerCuts].
//
// The first machine may begin the given number of further writes and syncs, for at most two seconds. So the cut can fall between any two of them.
func (s *Sim) CutPower(operations int, machines ...*Machine) {
	s.Helper()
	var err error
	first, done := machines[0].disk, make(chan struct{})
	cut := func(p powercut.Paused) {
		if !chans.Closed(done) {
			err = s.cutPower(p, machines)
			close(done)
		}
	}
	if operations > 0 {
		first.BeforeEach(func(p powercut.Paused) {
			if operations--; operations < 0 {
				cut(p)
			}
		})
		select {
		case <-done:
		case <-time.After(2 * time.Second):
		}
	}
	first.Pause(cut)
	for _, m := range machines {
		m.Resume()
		err = errors.Join(err, m.kill())
		m.releaseDisk()
		err = errors.Join(err, os.RemoveAll(m.Data), os.Rename(m.remains(), m.Data))
		m.off.Store(false)
	}
	s.Must(err)
}

// cutPower has the first machine's disk paused. The nodes run on until they are killed, but no peer and no client hears of that.
func (s *Sim) cutPower(first powercut.Paused, machines []*Machine) error {
	for _, m := range machines {
		m.off.Store(true)
		s.Note("cut the power of %s", m.Name)
	}
	s.network.breakPipes()
	random := rand.New(rand.NewPCG(rand.Uint64(), 0)) // a seed cannot repeat the unsynced writes anyway
	err := first.Cut(machines[0].remains(), random)
	for _, m := range machines[1:] {
		m.disk.Pause(func(p powercut.Paused) { err = errors.Join(err, p.Cut(m.remains(), random)) })
	}
	return err
}

func (m *Machine) remains() string { return m.Data + ".remains" }

// releaseDisk makes the next start take the folder as it finds it for synced.
func (m *Machine) releaseDisk() {
	if m.disk != nil {
		m.disk.Close()
		m.disk = nil
	}
}
