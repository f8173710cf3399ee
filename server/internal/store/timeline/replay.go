package timeline

import "sync/atomic"

// step is the time span of the records that were applied since the last sample, in ms.
type step struct {
	from int64        // guarded by the recorder's lock
	to   atomic.Int64 // written by the goroutine that applies records
	next int64        // when the next step begins; owned by that goroutine
}

// BeginReplay is called when a recovery has loaded the topology and the index, before it applies the first record.
func (r *Recorder) BeginReplay() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.hosts) // a recovery may start over
	r.storage, r.step = storage{state: r.cfg.State}, step{}
	for _, h := range r.cfg.State.Hosts() {
		known := r.hostLocked(h)
		h.Queues.Agenda.TakeChanges()
		for _, q := range h.Queues.ByID {
			known.depth = known.depth.plus(depthOf(q.Stats().BeginSampling()))
		}
	}
}

// Replay is called with the time of each record before a recovery or a follower applies it. No state lock may be held.
func (r *Recorder) Replay(t int64) {
	if t >= r.step.next {
		r.nextStep(t)
	} else if t > r.step.to.Load() {
		r.step.to.Store(t)
	}
}

// nextStep begins a step that is as long as spans of its age are, so even a long log needs only a few hundred samples.
func (r *Recorder) nextStep(t int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endStepLocked()
	r.step.from = t
	r.step.to.Store(t)
	now := r.cfg.Now()
	length := Resolution(now - t)
	if r.step.next = t - t%length + length; expired(t, now) {
		r.step.next = now - MaxAge - hour
	}
}

// EndReplay samples the changes of a recovery's last records.
func (r *Recorder) EndReplay() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endStepLocked()
	for _, h := range r.cfg.State.Hosts() {
		h.LockQueues()
		for _, q := range h.Queues.Agenda.Recovered() {
			q.Stats().EndReplay()
		}
		h.UnlockQuiet()
	}
}

// Reconfigure connects a follower's recorder to the leader that takes over its state. Nothing else may use the recorder meanwhile.
func (r *Recorder) Reconfigure(cfg Config) { r.cfg = cfg }

func (r *Recorder) endStepLocked() {
	to := r.step.to.Load()
	if to == 0 {
		return
	}
	for _, h := range r.cfg.State.Hosts() {
		r.sampleHostLocked(h, r.step.from, to, true)
	}
	r.step.from = to
}
