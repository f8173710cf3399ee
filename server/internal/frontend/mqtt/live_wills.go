package mqtt

import (
	"hash/maphash"
	"sync"
)

// willHash stands for a will's virtual host, user, topic and payload. It is never 0.
type willHash uint64

var willSeed = maphash.MakeSeed()

func (s *session) hashWill() willHash {
	w := s.will
	return willHash(maphash.Comparable(willSeed, [...]string{s.key.vhost.Name, w.owner.Name, string(w.Topic), string(w.Payload)}) | 1)
}

// liveWills counts the retained wills of connected clients. A device that returns under another client identifier is recognized by its
// will. The caller of a method must own the session.
type liveWills struct {
	mu     sync.Mutex // a leaf lock
	counts map[willHash]int
}

// add counts the will of a client that has connected, if it is a retained one.
func (l *liveWills) add(s *session) {
	if s.will == nil || !s.will.Retain {
		return
	}
	s.liveWill = s.hashWill()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts == nil {
		l.counts = make(map[willHash]int)
	}
	l.counts[s.liveWill]++
}

// remove undoes add, even if the will has been cancelled since.
func (l *liveWills) remove(s *session) {
	if s.liveWill == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts[s.liveWill]--; l.counts[s.liveWill] == 0 {
		delete(l.counts, s.liveWill)
	}
	s.liveWill = 0
}

// has reports whether a connected client has the same will as an absent one.
func (l *liveWills) has(absent *session) bool {
	hash := absent.hashWill()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts[hash] > 0
}
