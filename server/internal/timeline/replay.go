package timeline

// BeginReplay is called when a recovery has loaded the topology and the index, before it applies the first record.
func (r *Recorder) BeginReplay() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.hosts) // a recovery may start over
	r.storage = storage{state: r.cfg.State}
	r.replay.from, r.replay.to, r.replay.next = 0, 0, 0
	for _, h := range r.cfg.State.Hosts() {
		known := r.hostLocked(h)
		h.Queues.Agenda.TakeChanges()
		for _, q := range h.Queues.ByID {
			known.depth = known.depth.plus(depthOf(q.BeginSampling()))
		}
	}
}

// Replay is called with the time of each record before the recovery applies it.
func (r *Recorder) Replay(t int64) {
	if t >= r.replay.next {
		r.nextStep(t)
	}
	r.replay.to = max(r.replay.to, t)
}

// nextStep begins a step that is as long as spans of its age are, so even a long log needs only a few hundred samples.
func (r *Recorder) nextStep(t int64) {
	r.EndReplay()
	now := r.cfg.Now()
	length := Resolution(now - t)
	if r.replay.from, r.replay.next = t, t-t%length+length; expired(t, now) {
		r.replay.next = now - MaxAge - hour
	}
}

// EndReplay samples the changes of the last records.
func (r *Recorder) EndReplay() {
	if r.replay.next == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range r.cfg.State.Hosts() {
		r.sampleHostLocked(h, r.replay.from, r.replay.to, true)
	}
}
