package stompwire

import (
	"bytes"
	"fmt"
	"strconv"
)

// Error describes a malformed frame.
type Error string

// Error implements error.
func (e Error) Error() string { return string(e) }

// Heartbeats returns the length of the line ends that input begins with. Some clients add a NUL to them.
func Heartbeats(input []byte) (n int) {
	for n < len(input) && (input[n] == '\n' || input[n] == '\r' || input[n] == 0) {
		n++
	}
	return n
}

// Splitter finds the ends of frames. It remembers how far it has read, so a frame that arrives in many pieces is scanned once.
type Splitter struct {
	// MaxHead limits the bytes of the command and the headers, and MaxBody those of the body.
	MaxHead, MaxBody int

	scanned int
	head    int  // its size, or 0 until it is complete
	length  int  // of the body
	counted bool // the frame has a content-length
}

// Measure returns the size of the frame that input begins with, or 0 if it is incomplete. In that case the next call must get the same
// frame, with any bytes that have arrived since. Errors are of type [Error].
func (s *Splitter) Measure(input []byte) (size int, err error) {
	if err := s.scanHead(input); err != nil || s.head == 0 {
		return 0, err
	}
	if !s.counted {
		rest, _, _ := bytes.Cut(input[s.scanned:], []byte{0})
		s.scanned += len(rest)
		s.length = s.scanned - s.head
	}
	switch end := s.head + s.length; {
	case s.length > s.MaxBody:
		return 0, Error(fmt.Sprintf("the body exceeds the limit of %d bytes", s.MaxBody))
	case end >= len(input):
		return 0, nil
	case input[end] != 0:
		return 0, Error("the body is longer than its content-length, which counts bytes")
	default:
		*s = Splitter{MaxHead: s.MaxHead, MaxBody: s.MaxBody}
		return end + 1, nil
	}
}

// Announced returns the size of the incomplete frame, or 0 if its headers have not told it.
func (s *Splitter) Announced() int {
	if s.head == 0 || !s.counted {
		return 0
	}
	return s.head + s.length + 1
}

func (s *Splitter) scanHead(input []byte) error {
	input = input[:min(len(input), s.MaxHead)]
	for s.head == 0 {
		line, rest, complete := cutLine(input[s.scanned:])
		switch {
		case bytes.IndexByte(line, 0) >= 0:
			return Error("a NUL comes before the empty line that ends the headers")
		case !complete && len(input) == s.MaxHead:
			return Error(fmt.Sprintf("the headers exceed the limit of %d bytes", s.MaxHead))
		case !complete:
			return nil
		}
		if text, ok := bytes.CutPrefix(line, []byte("content-length:")); ok && !s.counted {
			n, err := strconv.ParseUint(string(bytes.TrimSpace(text)), 10, 30)
			if err != nil {
				return Error(fmt.Sprintf("content-length %.40q is not a number from 0 to %d", text, s.MaxBody))
			}
			s.length, s.counted = int(n), true
		}
		if s.scanned = len(input) - len(rest); len(line) == 0 {
			s.head = s.scanned
		}
	}
	return nil
}

func cutLine(input []byte) (line, rest []byte, complete bool) {
	line, rest, complete = bytes.Cut(input, []byte{'\n'})
	return bytes.TrimSuffix(line, []byte{'\r'}), rest, complete
}
