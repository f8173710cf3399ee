package pace

import "time"

const (
	// minStep takes a volume of 125 MB/s 2 ms, and is the most that such volumes count as one operation.
	minStep = 256 << 10
	// idleStep is the step while no client needs the disk. The first client that comes waits for one.
	idleStep = 1 << 20
	maxStep  = 4 << 20
	// outrunFactor enlarges the steps of a job that outruns the log. Each step waits for up to two syncs, so it must be larger than those.
	outrunFactor = 8

	// While clients need the disk, all jobs together work for one part in timeShare of the time.
	timeShare = 4
	// shortestRest is the shortest sleep that Go's timers can keep. Shorter rests add up.
	shortestRest = time.Millisecond
	// longestRest bounds a rest, so jobs always make progress and need no way to be cancelled.
	longestRest = 100 * time.Millisecond

	// DefaultLeast is the default of [Job.Least].
	DefaultLeast = 8 << 20

	// A job that keeps up earns perSynced bytes of credit for each byte that a log syncs, up to maxCredit.
	perSynced = 2
	maxCredit = 64 << 20
)

// Job paces one piece of background work. It has one user at a time, who may set the exported fields.
type Job struct {
	// Least is the rate below which the job does not rest, in bytes per second; 0 = none.
	Least int64
	// KeepsUp is for work that grows with the log. Such a job moves twice what the logs sync without a rest.
	KeepsUp bool
	// Outruns is for work that must be done before the logs have grown by as much. Such a job takes most of the disk from bulk
	// publishers. It yields like any other while a light publisher or a reader needs the disk.
	Outruns bool
	// CountsCPU makes the time between two steps count as work too. It is for jobs that compute, and wait for nothing but the disk.
	CountsCPU bool
	// Hurry, if set, reports whether a client will soon wait for the job itself. The job then takes its steps without a rest.
	Hurry func() bool

	disk   *Disk
	began  time.Time     // of the current step
	owed   time.Duration // rest
	synced int64         // the disk's count when credit was last earned
	credit int64         // bytes
	dirty  int64         // bytes that Write has left in the page cache
	buf    []byte        // see Reader
}

// NewJob returns a job whose first step begins now.
func (d *Disk) NewJob() *Job {
	return &Job{Least: DefaultLeast, disk: d, began: time.Now(), synced: d.synced.Load()}
}

// StepSize returns how many bytes the job may read or write at once. A step waits behind the sync that is in progress, so with a fixed
// size a job would get almost nothing beside large syncs. Their clients hardly notice a larger step.
func (j *Job) StepSize() int64 {
	if !j.disk.hasClients() {
		return idleStep
	}
	size := min(j.disk.syncSize.Load()/2, maxStep)
	if !j.yields() {
		size *= outrunFactor
	}
	return max(size/minStep*minStep, minStep)
}

// yields reports whether the job must leave time for clients.
func (j *Job) yields() bool {
	d := j.disk
	return d.hasClients() && (!j.Outruns || d.reads.favoured.within(lightMemory) || d.read.within(readerMemory))
}

// Begin begins a step. The time since the last one counts as work only with CountsCPU.
func (j *Job) Begin() {
	if !j.CountsCPU {
		j.began = time.Now()
	}
}

// End ends a step that has moved this many bytes, rests if clients need the disk, and begins the next step.
func (j *Job) End(bytes int64) {
	took := time.Since(j.began)
	j.began = j.began.Add(took)
	j.disk.steps.Add(1)
	j.disk.moved.Add(bytes)
	if !j.yields() || j.spend(bytes) {
		return
	}
	rest := took * time.Duration(timeShare*(1+j.disk.resting.Load())-1)
	if j.Least > 0 {
		rest = min(rest, time.Duration(float64(bytes)/float64(j.Least)*float64(time.Second))-took)
	}
	if j.owed += max(rest, 0); j.owed < shortestRest {
		return
	}
	if j.Hurry != nil && j.Hurry() {
		j.owed = 0
		return
	}
	rest = min(j.owed, longestRest)
	j.disk.resting.Add(1)
	time.Sleep(rest)
	j.disk.resting.Add(-1)
	slept := time.Since(j.began)
	j.owed, j.began = max(rest-slept, -longestRest), j.began.Add(slept) // a busy machine oversleeps
}

// spend reports whether the job's credit pays for a step.
func (j *Job) spend(bytes int64) bool {
	if !j.KeepsUp {
		return false
	}
	synced := j.disk.synced.Load()
	j.credit, j.synced = min(j.credit+perSynced*(synced-j.synced), maxCredit), synced
	if j.credit < bytes {
		return false
	}
	j.credit -= bytes
	return true
}
