package frontend

import "testing"

func TestIdleInputKeepsALargeBufferOnlyForUnreadBytes(t *testing.T) {
	in := Input{buf: make([]byte, maxInput), size: maxInput}
	in.end = copy(in.Room(), "half a frame")
	in.Idle()
	if string(in.Unread()) != "half a frame" {
		t.Errorf("the unread bytes are %q", in.Unread())
	}
	in.end = 0
	in.Idle()
	if in.buf != nil {
		t.Error("the buffer is kept")
	}
	if room := len(in.Room()); room != maxInput || in.Size() != maxInput {
		t.Errorf("the next read has room for %d bytes and counts %d, want %d", room, in.Size(), maxInput)
	}
}
