package relay

import (
	"errors"
	"sync"

	"github.com/libp2p/go-yamux/v5"
)

// A stream's window is the most unread input that it holds. It starts at 256 KiB, and yamux doubles it while it limits the throughput.
// Yamux loses up to half of the credit as a window grows, and a step of less than double could stall the stream. So maxWindow must be a
// power of two.
const (
	maxWindow = 4 << 20
	maxGrowth = 16 << 20 // of all windows of a session together
)

var errNoGrowth = errors.New("the window may not grow")

// windowBudget bounds the growth of a session's windows.
type windowBudget struct {
	mu    sync.Mutex
	grown int
}

// window is one stream's share of a budget, whose lock guards it.
type window struct {
	budget       *windowBudget
	grown        int
	opened, done bool
}

func (b *windowBudget) newWindow() (yamux.MemoryManager, error) { return &window{budget: b}, nil }

// ReserveMemory implements yamux.MemoryManager. The first call is for the initial window, which every stream gets.
func (w *window) ReserveMemory(size int, _ uint8) error {
	w.budget.mu.Lock()
	defer w.budget.mu.Unlock()
	switch {
	case !w.opened:
		w.opened = true
	case w.done || w.budget.grown+size > maxGrowth:
		return errNoGrowth
	default:
		w.grown += size
		w.budget.grown += size
	}
	return nil
}

// ReleaseMemory implements yamux.MemoryManager. Windows do not shrink.
func (w *window) ReleaseMemory(int) {}

// Done implements yamux.MemoryManager.
func (w *window) Done() {
	w.budget.mu.Lock()
	defer w.budget.mu.Unlock()
	w.budget.grown -= w.grown
	w.grown, w.done = 0, true
}
