package store

import "slices"

// A file is compacted when at most a certain percentage of it is live. At p percent, compaction writes up to p/(100-p) bytes for each
// byte that it frees. So the percentage starts low, and rises as the disk fills.
const (
	maxLivePercent = 25
	// maxLivePercentTight applies when the disk has too little room for the history, and to files that no consumer is about to empty.
	maxLivePercentTight = 50
	// lastResortPercent is the percentage from which the CPU time of a compaction no longer matters.
	lastResortPercent = 90
	// anyPercent is for offline compaction, where even a fully live file is worth compressing.
	anyPercent = 100
)

// pressureSteps give the percentage for a disk with less than a share of free space. Constant after start.
var pressureSteps = []struct{ freePercent, maxLive int64 }{{20, 60}, {15, 70}, {10, 80}, {7, 90}, {4, 96}}

// pressure lists the percentages that compaction may use, in ascending order. It takes a higher one only if the lower ones free nothing.
type pressure []int64

// pressureOf returns the pressure on a log of some size that has room for more bytes. Other programs' files do not count: a small log
// on a large, nearly full disk is under no pressure.
func pressureOf(size, room, segmentSize int64, tight bool) pressure {
	p := pressure{maxLivePercent}
	for _, step := range pressureSteps {
		if float64(usableRoom(room, segmentSize))*100 < float64(step.freePercent)*(float64(size)+float64(room)) {
			p = append(p, step.maxLive)
		}
	}
	if tight || len(p) > 1 {
		p = slices.Insert(p, 1, maxLivePercentTight)
	}
	return p
}

// usableRoom leaves out the room for the next segment and for a compaction's output.
func usableRoom(room, segmentSize int64) int64 { return room - 2*segmentSize }

func (p pressure) maxLive() int64 { return p[len(p)-1] }

// urgent reports whether freeing space matters more than leaving the disk to clients.
func (p pressure) urgent() bool { return p.maxLive() > maxLivePercentTight }

// pressure returns the present pressure.
func (s *Store) pressure() pressure {
	if s.cfg.Offline { // there are no other writes, so write amplification does not matter
		return pressure{anyPercent}
	}
	p, _ := measureDisk(s)
	return p
}

// measureDisk returns a running broker's pressure, and the free bytes above the log's limit.
func measureDisk(s *Store) (p pressure, room int64) {
	history, tight := s.retention()
	room = roomOf(history.most)
	return pressureOf(s.Log.TotalsFrom(0).Bytes, room, s.cfg.SegmentSize, tight), room
}

// roomOf is the inverse of HistoryAllowance: it returns the free bytes above the log's limit.
func roomOf(allowance int64) int64 { return 2 * min(allowance, 1<<61) }
