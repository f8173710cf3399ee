package pins

import (
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// MaxLosses bounds the commands in a Set, which every topology snapshot repeats.
const MaxLosses = 1 << 15

// routineLosses is how many routine losses each virtual host keeps at least. Devices and clients may cause millions a day.
const routineLosses = 1 << 9

// largeCommands bounds the losses of all commands together, as a multiple of MaxLosses or of the largest command. A command covers only
// queues that existed at one time, so the set stays in proportion to the largest topology.
const largeCommands = 8

// command identifies the losses that are evicted together.
type command struct {
	vhost  uint32
	number int64
	record segment.LSN // of a loss that stands alone
}

func commandOf(l *Loss) command {
	if l.Command != 0 {
		return command{vhost: l.VHost, number: l.Command}
	}
	return command{record: l.Record}
}

// evictRoutine removes the older routine losses of the virtual host that has the most, once it has twice its number.
func (s *Set) evictRoutine() {
	host, n := mostFrequent(s.Losses, func(l *Loss) (uint32, bool) { return l.VHost, l.Routine })
	if n >= 2*routineLosses {
		s.removeOldest(s.Losses, n-routineLosses, func(l *Loss) bool { return l.VHost == host && l.Routine })
	}
}

// evict removes the older half of the commands of one virtual host if the set is full, and reports whether it has.
func (s *Set) evict() bool {
	if len(s.Losses) < MaxLosses {
		return false
	}
	var firsts []Loss // of each command
	sizes, largest := make(map[command]int), MaxLosses
	for rest := s.Losses; len(rest) > 0; {
		key, n := commandOf(&rest[0]), 1
		for n < len(rest) && commandOf(&rest[n]) == key {
			n++
		}
		if sizes[key] += n; sizes[key] == n {
			firsts = append(firsts, rest[0])
		}
		largest, rest = max(largest, sizes[key]), rest[n:]
	}
	before := len(s.Losses)
	switch {
	case len(firsts) >= MaxLosses:
		s.evictMostFrequent(firsts)
	case before >= largeCommands*largest: // the newest stays, because it may be under way
		host, _ := mostFrequent(s.Losses, func(l *Loss) (uint32, bool) { return l.VHost, l.Command != 0 })
		large := slices.DeleteFunc(firsts[:len(firsts)-1], func(l Loss) bool { return l.VHost != host || sizes[commandOf(&l)] == 1 })
		s.removeOldest(large, (len(large)+1)/2, func(*Loss) bool { return true })
	}
	return len(s.Losses) < before
}

// evictMostFrequent evicts from the virtual host that has the most commands. If one queue has an eighth of those, only that queue is
// affected. An application that purges all day then displaces only its own losses.
func (s *Set) evictMostFrequent(firsts []Loss) {
	host, inHost := mostFrequent(firsts, func(l *Loss) (uint32, bool) { return l.VHost, true })
	queue, n := mostFrequent(firsts, func(l *Loss) (segment.QueueID, bool) { return l.Queue, l.VHost == host })
	if n < inHost/8 {
		queue, n = 0, inHost
	}
	s.removeOldest(firsts, (n+1)/2, func(l *Loss) bool { return l.VHost == host && (queue == 0 || l.Queue == queue) })
}

// removeOldest removes the commands of the first n among some losses that match.
func (s *Set) removeOldest(among []Loss, n int, matches func(*Loss) bool) {
	gone := make(map[command]bool, n)
	for i := 0; i < len(among) && len(gone) < n; i++ {
		if matches(&among[i]) {
			gone[commandOf(&among[i])] = true
		}
	}
	s.Losses = slices.DeleteFunc(slices.Clone(s.Losses), func(l Loss) bool { return gone[commandOf(&l)] })
}

// mostFrequent returns the key that is the first to reach the highest count, and that count.
func mostFrequent[K comparable](losses []Loss, keyOf func(*Loss) (K, bool)) (best K, most int) {
	counts := make(map[K]int)
	for i := range losses {
		key, ok := keyOf(&losses[i])
		if !ok {
			continue
		}
		counts[key]++
		if counts[key] > most {
			best, most = key, counts[key]
		}
	}
	return best, most
}

// HasCuts reports whether a lack of disk space has taken messages from a loss that can be undone.
func (s *Set) HasCuts() bool {
	for l := range s.Active {
		if l.Cut > l.Span.From {
			return true
		}
	}
	return false
}

// MayHaveEvicted reports whether the set is as large as after an eviction. That leaves at least as many newer losses as it removes.
func (s *Set) MayHaveEvicted() bool { return len(s.Losses) >= MaxLosses/16 }
