package platform

import (
	"time"

	"golang.org/x/sys/unix"
)

// TCPState describes the output of a TCP socket.
type TCPState struct {
	Progress uint64 // grows while the peer takes bytes
	Pending  bool   // bytes are unsent or unacknowledged

	// The other fields are zero in a portable build.
	Unanswered bool          // nothing has been acknowledged since a retransmission
	Probes     int           // unanswered probes in a row
	Silence    time.Duration // since the last acknowledgement
}

// HungUp reports whether a socket's peer has closed its side, even if input is still unread.
func HungUp(fd uintptr) bool {
	events, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: pollHangUp}}, 0)
	return events > 0
}

// Suspended returns how long the machine has been suspended since it booted. With the clocks read in this order, a pause between the two
// reads can only make the result too small.
func Suspended() time.Duration {
	var total, awake unix.Timespec
	if unix.ClockGettime(clockTotal, &total) != nil || unix.ClockGettime(clockAwake, &awake) != nil {
		return 0
	}
	return time.Duration(total.Nano() - awake.Nano())
}
