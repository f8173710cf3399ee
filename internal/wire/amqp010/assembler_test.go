package amqp010

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"testing"
)

func newAssembler() *Assembler {
	return &Assembler{MaxSegmentSize: 1 << 16, MaxBodySize: 1 << 16, MaxPending: 1 << 18}
}

// feed gives the assembler step more bytes whenever it needs them, and returns copies of the assemblies.
func feed(a *Assembler, input []byte, step int) (all []Assembly, err error) {
	for start, end := 0, 0; ; {
		got, n, err := a.Next(input[start:end])
		if got != nil {
			all = append(all, Assembly{got.Channel, got.Type, bytes.Clone(got.Method), bytes.Clone(got.Header), bytes.Clone(got.Body), got.TooLarge})
		}
		if err != nil || n == 0 && end == len(input) {
			return all, err
		}
		if start += n; n == 0 {
			end = min(end+step, len(input))
		}
	}
}

func assemble(t testing.TB, input []byte) []Assembly {
	t.Helper()
	all, err := feed(newAssembler(), input, len(input))
	if err != nil || len(all) == 0 {
		t.Fatalf("%d assemblies, %v", len(all), err)
	}
	return all
}

func TestATransferIsFramedAsQpidDoes(t *testing.T) {
	want := unhex(t, `0b01001500010001 00000000 0401 0100 0700 00 01 00
		0302001600010001 00000000 00000006 0401 0002 0171
		0703001400010001 00000000 6162636465666768`)
	header := (&DeliveryProperties{RoutingKey: []byte("q")}).Append(nil)
	got := Framer{Channel: 1}.AppendTransfer(nil, &MessageTransfer{AcceptMode: AcceptNone}, false, header, []byte("abcdefgh"))
	if !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
}

func TestSegmentsAreSplitAndJoined(t *testing.T) {
	transfer := &MessageTransfer{Destination: "a destination that needs several frames"}
	command := Framer{}.Append(nil, transfer)[FrameHeaderSize:]
	segments := [][]byte{nil, {}, bytes.Repeat([]byte("ab"), 10), bytes.Repeat([]byte("cde"), 7)}
	for _, header := range segments {
		for _, body := range segments {
			for _, size := range []int{FrameHeaderSize + 10, 0} {
				input := Framer{Channel: 3, MaxFrameSize: size}.AppendTransfer(nil, transfer, false, header, body)
				want := Assembly{Channel: 3, Type: SegmentCommand, Method: command, Header: header, Body: body}
				for _, step := range []int{1, 1000} {
					a := newAssembler()
					a.MaxFrameSize = size
					got, err := feed(a, slices.Repeat(input, 2), step)
					if err != nil || !reflect.DeepEqual(got, []Assembly{want, want}) || a.Pending() != 0 {
						t.Errorf("frames of %d bytes, read by %d: %+v, %v, %d bytes pending; want %+v twice", size, step, got, err, a.Pending(), want)
					}
				}
			}
		}
	}
}

func TestChannelsAndTracksInterleave(t *testing.T) {
	one, two := Framer{Channel: 1}, Framer{Channel: 2}
	input := one.BeginTransfer(nil, &MessageTransfer{}, false, false)
	input = two.BeginTransfer(input, &MessageTransfer{}, false, false)
	input = one.Append(input, &SessionFlush{})
	input = two.AppendSegment(input, SegmentBody, LastSegment, []byte("two"))
	input = one.AppendSegment(input, SegmentBody, LastSegment, []byte("one"))
	got := assemble(t, input)
	if len(got) != 3 || got[0].Code() != CodeSessionFlush || string(got[1].Body) != "two" || string(got[2].Body) != "one" || got[2].Channel != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestMalformedFramesAreRefused(t *testing.T) {
	frame := func(flags Flags, t SegmentType) []byte { return Frame{flags, t, 0, []byte{8, 1}}.Append(nil) }
	transfer := Framer{}.BeginTransfer(nil, &MessageTransfer{}, false, false)
	for name, input := range map[string][]byte{
		"version":                 unhex(t, "4f00000c 00000000 00000000"),
		"type":                    unhex(t, "0f04000c 00010000 00000000"),
		"track":                   unhex(t, "0f01000c 00000000 00000000"),
		"too small":               unhex(t, "0f00000b 00000000 00000000"),
		"too large":               unhex(t, "0f001001 00000000 00000000"),
		"body alone":              frame(wholeAssembly, SegmentBody),
		"no first frame":          frame(wholeAssembly&^FirstFrame, SegmentCommand),
		"command in a transfer":   slices.Concat(transfer, frame(wholeAssembly, SegmentCommand)),
		"header after the body":   slices.Concat(transfer, frame(wholeSegment, SegmentBody), frame(wholeSegment|LastSegment, SegmentHeader)),
		"body within the header":  slices.Concat(transfer, frame(FirstFrame, SegmentHeader), frame(LastFrame|LastSegment, SegmentBody)),
		"body of another command": slices.Concat(frame(wholeSegment|FirstSegment, SegmentCommand), frame(wholeSegment|LastSegment, SegmentBody)),
	} {
		a := newAssembler()
		a.MaxFrameSize = MinMaxFrameSize
		if got, err := feed(a, input, len(input)); err == nil || len(got) > 0 {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestALargeMessageIsReportedEarlyAndDiscarded(t *testing.T) {
	a, f := newAssembler(), Framer{MaxFrameSize: MinMaxFrameSize}
	input := f.AppendTransfer(nil, &MessageTransfer{}, false, nil, make([]byte, 2*a.MaxPending))
	split := 20*MinMaxFrameSize + FrameSize(input)
	got, err := feed(a, input[:split], split)
	if err != nil || len(got) != 1 || !got[0].TooLarge || !got[0].IsTransfer() || got[0].Body != nil {
		t.Fatalf("%d assemblies, %v; want one that is too large", len(got), err)
	}
	got, err = feed(a, f.Append(input[split:], &ExecutionSync{}), split)
	if err != nil || len(got) != 1 || got[0].Code() != CodeExecutionSync || a.Pending() != 0 {
		t.Errorf("afterwards %+v, %v, with %d bytes pending", got, err, a.Pending())
	}
}

func TestIncompleteAssembliesAreBounded(t *testing.T) {
	for _, size := range []int{0, 60_000} {
		a := newAssembler()
		var err error
		for channel := uint16(0); channel < 3000 && err == nil; channel++ {
			_, _, err = a.Next(Frame{FirstSegment | FirstFrame, SegmentCommand, channel, make([]byte, size)}.Append(nil))
		}
		if err == nil {
			t.Errorf("frames of %d bytes are held without limit", size)
		}
	}
}

// relay returns a function that decodes a transfer and encodes it again.
func relay(t testing.TB, step int) func() {
	f, a := Framer{}, newAssembler()
	header := filled(&Header{})
	input := f.AppendTransfer(nil, &MessageTransfer{Destination: "amq.topic"}, true, header.Append(nil), make([]byte, 1024))
	var transfer MessageTransfer
	var segment, output []byte
	return func() {
		var got *Assembly
		for rest := input; got == nil; {
			var n int
			got, n, _ = a.Next(rest[:min(len(rest), step)])
			rest = rest[n:]
		}
		sync, err := got.DecodeTransfer(&transfer)
		err = errors.Join(err, header.Decode(got.Header))
		segment = header.Append(segment[:0])
		if output = f.AppendTransfer(output[:0], &transfer, sync, segment, got.Body); err != nil || !bytes.Equal(output, input) {
			t.Fatalf("got %x, %v; want %x", output, err, input)
		}
	}
}

func TestTransfersDoNotAllocate(t *testing.T) {
	for name, step := range map[string]int{"in place": 1 << 16, "copied": 1024 + FrameHeaderSize} {
		if n := testing.AllocsPerRun(100, relay(t, step)); n > 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}

func BenchmarkTransfer(b *testing.B) {
	once := relay(b, 1<<16)
	for b.Loop() {
		once()
	}
}
