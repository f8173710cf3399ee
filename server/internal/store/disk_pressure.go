package store

import "slices"

// A file is compacted when at most a certain percentage of it is live. At p percent, compaction writes up to p/(100-p) bytes for each
// byte that it frees. So the percentage starts low, and rises as the disk fills.
const (
	maxLivePercent = 25
	// maxLivePercentTight applies when the disk has too little room for the history, and to files that no consumer is about to empty.
	maxLivePercentTight = 50
	// maxLiveBesidePromises is the limit while history or pins can yield instead. Beyond it, publishers would get a crawl rather than space.
	maxLiveBesidePromises = 80
	// lastResortPercent is the percentage from which the CPU time of a compaction no longer matters.
	lastResortPercent = 90
	// anyPercent is for offline compaction, where even a fully live file is worth compressing.
	anyPercent = 100
)

// pressureSteps give the percentage for a disk with less than a share of free space. Constant after start.
var pressureSteps = []struct{ freePercent, maxLive int64 }{{20, 60}, {15, 70}, {10, 80}, {7, 90}, {4, 96}}

// pressure lists the percentages that compaction may use, in ascending order. It takes a higher one only if the lower ones free nothing.
type pressure []int64

// pressureOf returns the pressure on a disk. It is tight if the room is less than twice the history that the settings ask for.
func pressureOf(d diskSpace, retainBytes int64) pressure {
	p, tight := pressure{maxLivePercent}, d.room/2 < max(retainBytes, segmentsPerGroup*d.segment)
	for _, step := range pressureSteps {
		if float64(d.usable())*100 < float64(step.freePercent)*float64(d.log+max(d.room, 0)) {
			p = append(p, step.maxLive)
		}
	}
	if tight || len(p) > 1 {
		p = slices.Insert(p, 1, maxLivePercentTight)
	}
	return p
}

func (p pressure) maxLive() int64 { return p[len(p)-1] }

// urgent reports whether freeing space matters more than leaving the disk to clients.
func (p pressure) urgent() bool { return p.maxLive() > maxLivePercentTight }

// IsShort reports whether the disk that decides for a leader's group is so full that streams must give up their local copies.
func (d *Disk) IsShort() bool {
	space := d.deciding(unlimited)
	return space.isShort() || pressureOf(space, d.cfg.RetainBytes).urgent()
}

// pressure returns the present pressure.
func (d *Disk) pressure() pressure {
	if d.cfg.Offline { // there are no other writes, so write amplification does not matter
		return pressure{anyPercent}
	}
	return pressureOf(d.own(), d.cfg.RetainBytes)
}
