package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// ErrDone is returned by a [Source] that has no more messages. [Run] then forwards those that it holds, and returns nil.
var ErrDone = errors.New("no more messages")

// consume runs the source's side of the pump. It waits for the destination first: a message that is taken in vain counts towards the
// source's delivery limit.
func (p *pump) consume(life context.Context, opener OpenSource) {
	select {
	case <-p.connected:
	case <-p.ctx.Done():
		return
	}
	source, hangUp, err := open(p, life, opener)
	defer hangUp()
	if err != nil {
		p.stop(fmt.Errorf("source: %w", err))
		return
	}
	p.mu.Lock()
	p.endOfSourceLocked()
	p.mu.consuming = true
	p.reportLocked()
	p.mu.Unlock()

	var running sync.WaitGroup
	acknowledged := make(chan struct{})
	running.Go(p.guarded(func() { p.receive(source) }))
	running.Go(p.guarded(func() {
		defer close(acknowledged)
		p.acknowledge(source)
	}))
	select {
	case <-acknowledged:
	case <-p.abandoned:
	case <-life.Done():
	}
	source.Close()
	running.Wait()
}

// receive reads messages while there is room for them.
func (p *pump) receive(source Source) {
	for {
		s := p.room()
		if s == nil {
			return
		}
		err := source.Receive(&s.Message)
		if err != nil && err != ErrDone {
			p.loseSource(err)
			return
		}
		if err == nil && p.options.Rewrite != nil {
			err = p.rewrite(&s.Message)
		}
		p.mu.Lock()
		switch held := &p.mu.held; {
		case held.tail >= p.mu.end:
		case err != nil:
			p.endLocked(held.tail, err) // the messages before it are still forwarded
		default:
			held.push(s)
			p.countHeldLocked()
		}
		p.mu.Unlock()
		p.maySend.wake()
	}
}

func (p *pump) rewrite(m *Message) error {
	err := p.options.Rewrite(m)
	if err == nil || err == ErrDone || p.options.SetAside == nil || isFinal(err) {
		return err
	}
	m.Refusal = err
	return nil
}

// room waits until another message may be held, and returns a slot for it. It returns nil if no more are wanted.
func (p *pump) room() (s *slot) {
	for p.ctx.Err() == nil {
		p.mu.Lock()
		wanted := p.mu.held.tail < p.mu.end
		if wanted && !p.mu.held.full() {
			s = p.mu.held.empty()
		}
		p.mu.Unlock()
		if s != nil || !wanted {
			return s
		}
		select {
		case <-p.mayReceive:
		case <-p.ctx.Done():
		}
	}
	return nil
}

// acknowledge releases the oldest messages as the destination takes them, and acknowledges each run of them with one call.
func (p *pump) acknowledge(source Source) {
	var failed bool
	for last := false; !last; {
		select {
		case <-p.mayAck:
		case <-p.delivered:
			last = true
		}
		tag, forwarded, dropped := p.release()
		if forwarded+dropped == 0 {
			continue
		}
		select {
		case <-p.abandoned:
			failed = true
		default:
		}
		if !failed && p.options.Ack != NoAck {
			// The destination has confirmed every message up to this one, or the mode asks for no more than that they were sent.
			if err := source.Ack(tag); err != nil {
				failed = true
				p.loseSource(err)
			}
		}
		if !failed || p.volatile() { // otherwise they come again
			p.meter.Count(forwarded, dropped)
		}
		p.mu.Lock()
		p.stopAtEndLocked()
		p.mu.Unlock()
	}
}

// release frees the oldest messages that are taken, and returns the tag of the last. It comes before their acknowledgement, which may
// need the source to be read.
func (p *pump) release() (tag uint64, forwarded, dropped int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var arrived time.Time
	for held := &p.mu.held; held.len() > 0; held.pop() {
		s := held.at(held.head)
		if !s.taken || s == p.mu.sending {
			break
		}
		arrived = s.arrived
		if tag = s.Tag; s.Dropped {
			dropped++
		} else {
			forwarded++
		}
	}
	if !arrived.IsZero() {
		p.mu.held.lastWait = time.Since(arrived)
	}
	p.countHeldLocked()
	p.mayReceive.wake()
	return tag, forwarded, dropped
}

func (p *pump) countHeldLocked() {
	p.meter.update(func(s *Status) { s.Pending, s.PendingBytes = p.mu.held.len(), p.mu.held.bytes })
}

// volatile reports whether the pump has the only copy of its messages once the source is lost.
func (p *pump) volatile() bool {
	return p.options.Ack == NoAck || p.options.Volatile != nil && p.options.Volatile()
}

// loseSource decides what is still sent after the source has failed.
func (p *pump) loseSource(err error) {
	err = fmt.Errorf("source: %w", err)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.lost || p.ctx.Err() != nil {
		return
	}
	p.mu.lost = true
	p.meter.update(func(*Status) { p.meter.sourceLost = time.Now() })
	p.noteReturnedLocked()
	switch oldest := p.mu.held.untaken(0); {
	case p.volatile():
		p.endLocked(p.mu.held.tail, err)
	case oldest < p.mu.prepared && cmp.Or(p.mu.down, p.mu.blocked, p.mu.trouble) != nil && !isFinal(err):
		p.endLocked(oldest+1, err)
	default:
		p.stop(err)
		return
	}
	close(p.abandoned)
	p.reportLocked()
}

// endLocked makes the pump stop with a result once the messages before end are released.
func (p *pump) endLocked(end uint64, result error) {
	p.mu.end, p.mu.result = min(p.mu.end, end), result
	p.stopAtEndLocked()
	p.mayReceive.wake()
}

func (p *pump) stopAtEndLocked() {
	if p.mu.held.head >= p.mu.end {
		p.stop(p.mu.result)
	}
}
