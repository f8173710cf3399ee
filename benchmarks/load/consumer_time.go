package load

import "time"

// maxOversleep is how much of a late wake-up the following messages make up for. Timers are too coarse for short times otherwise.
const maxOversleep = 2 * time.Millisecond

// work spends the workload's ConsumerTime on a message, before its ack. The caller has locked the link's recorder.
// Prefetched messages wait meanwhile, which adds to their latency, as in an application.
func (c *consumer) work() {
	l := c.link
	if c.schedule != nil {
		stage, _ := c.schedule.at(l.clock.now() - c.progress.start)
		c.workTime = max(stage.ConsumerTime, c.leastTime)
	}
	if c.workTime == 0 {
		return
	}
	c.progress.resting.Add(1)
	defer c.progress.resting.Add(-1)
	l.unlock()
	defer l.lock()
	c.progress.working.Add(1)
	defer c.progress.working.Add(-1)
	// One read may bring minutes of work, so earlier messages are acked and counted now. The next read reports a broken connection.
	_ = l.send()
	if l.watchdog != nil { // the consumer's time is not the broker's silence
		l.watchdog.Stop()
		defer l.listen()
	}
	c.report()
	done := l.clock.now() + c.workTime - c.overslept
	for !c.progress.free() {
		left := done - l.clock.now()
		if left <= 0 {
			c.overslept = min(-left, maxOversleep)
			return
		}
		time.Sleep(min(left, lingerTime))
	}
}
