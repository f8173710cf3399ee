package frontend

// NagleWatch tells a reader when to call [Conn.QuickAck]. The zero value is ready to use.
//
// After the broker has written, the kernel delays TCP acks in the hope that a reply will carry them. A client with Nagle's algorithm
// holds back a small write until its last one is acknowledged. So input that gets no reply, such as a settlement, delays whatever follows
// it by 40 ms: credit, a publish, or the rest of a frame.
//
// Acknowledging every read would cost all clients a system call and a packet per message. The watch instead looks for that delay, and
// then asks for a run of quick acks. The run ends, because the client may just have paused. If the delay returns at once, the next run is
// longer.
//
// The fields are narrow because idle MQTT connections keep them. A wrap-around costs one delay or one needless run.
type NagleWatch struct {
	readAt   uint16 // the time of the last read, in ms
	left     int16  // reads until the run ends, plus relapseReads
	writes   uint8  // the connection's count at the last read
	level    uint8  // of the last run, in quickAckRuns
	delaying bool   // the broker has written since the last pause
}

const (
	// A pause between these lengths may be a delayed ack, which takes 40 to 200 ms and a round trip.
	minAckDelayMillis, maxAckDelayMillis = 30, 500
	// relapseReads is how soon after a run a delay shows that the run was needed.
	relapseReads = 16
)

// quickAckRuns are the lengths of successive runs, in reads.
var quickAckRuns = [...]int16{256, 4096, 32_000}

// NeedsAck is called after each read, with the time in ms. It reports whether to acknowledge the input at once.
func (w *NagleWatch) NeedsAck(c *Conn, now int64) bool {
	pause, writes := uint16(now)-w.readAt, uint8(c.facts.Writes.Load())
	if writes != w.writes {
		w.delaying = true
	} else if pause >= minAckDelayMillis {
		if w.delaying && pause <= maxAckDelayMillis && w.left <= relapseReads {
			w.beginRun()
		}
		w.delaying = false
	}
	w.readAt, w.writes, w.left = uint16(now), writes, max(w.left-1, 0)
	return w.left >= relapseReads
}

func (w *NagleWatch) beginRun() {
	if w.left == 0 {
		w.level = 0
	} else if int(w.level) < len(quickAckRuns)-1 {
		w.level++
	}
	w.left = quickAckRuns[w.level] + relapseReads
}
