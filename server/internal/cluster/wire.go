package cluster

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// A connection carries frames: a type, a 32-bit length and a payload. The dialer sends a greeting that says what the connection is for,
// and the other node answers with its own. After that, frames flow from the dialer only, except for pieces and the answers to a copy.
const (
	frameJSON    byte = 'J' // a greeting, or the head or result of a copy
	frameReport  byte = 'R' // a report, as JSON
	frameMessage byte = 'M' // an envelope and a raft message
	framePiece   byte = 'P' // bytes of a log: see pieces.go
	frameEntries byte = 'E' // an appendHead, then batches, each after a batchHead
	frameBeat    byte = 'B' // a heartbeat or its answer, on a trunk

	frameHeader   = 5
	maxSmallFrame = 32 << 20 // the head of a copy lists all files
	maxFrame      = segment.MaxBatch + 2*frameTarget
	// frameTarget is the length at which a sender ends a frame of entries.
	frameTarget = 512 << 10
)

// The purposes of a connection. Heartbeats and votes have a separate connection, because one batch can take long to send.
const (
	forProbe   = "probe"
	forControl = "control"
	forEntries = "entries"
	forPieces  = "pieces"
	forCopy    = "copy"
	forTrunk   = "trunk" // shared by all groups; each payload begins with an address
)

// greeting introduces a node.
type greeting struct {
	For string `json:"for,omitempty"`
	// Group names the raft group.
	Group int      `json:"group"`
	Peers []string `json:"peers"` // sorted
	// Addresses has those of the listed nodes and the members, by name.
	Addresses map[string]string `json:"addresses,omitempty"`

	// Cluster and ID are set by a member, and by a node that asks to become one.
	Cluster string     `json:"cluster,omitempty"`
	ID      memberID   `json:"id,omitempty"`
	Member  bool       `json:"member,omitempty"`
	HasData bool       `json:"has_data,omitempty"`
	Leads   bool       `json:"leads,omitempty"`
	Level   int        `json:"level,omitempty"` // the cluster's for a member, and otherwise the build's
	Removed []memberID `json:"removed,omitempty"`

	// With several groups: the version of the node's layout, the index of its last change of members, and those members.
	Layout  uint64     `json:"layout,omitempty"`
	Changed uint64     `json:"changed,omitempty"`
	IDs     []memberID `json:"ids,omitempty"`
}

const greetingTimeout = 3 * time.Second

// conn is a connection between two nodes.
type conn struct {
	net.Conn
	in     *bufio.Reader
	detach func() bool
}

// newConn returns a connection that is closed when ctx ends.
func newConn(ctx context.Context, c net.Conn) *conn {
	return &conn{Conn: c, in: bufio.NewReaderSize(c, 32<<10), detach: context.AfterFunc(ctx, func() { c.Close() })}
}

func (c *conn) close() {
	c.detach()
	c.Close()
}

// beginFrame appends the header of a frame, whose length endFrame fills in.
func beginFrame(dst []byte, kind byte) []byte { return append(dst, kind, 0, 0, 0, 0) }

func endFrame(frame []byte) {
	binary.LittleEndian.PutUint32(frame[1:], uint32(len(frame)-frameHeader))
}

func jsonFrame(kind byte, v any) []byte {
	text, _ := json.Marshal(v) // all frames are plain structs
	frame := append(beginFrame(nil, kind), text...)
	endFrame(frame)
	return frame
}

// readHeader reads the header of the next frame.
func (c *conn) readHeader() (kind byte, length int, err error) {
	head, err := c.in.Peek(frameHeader)
	if err != nil {
		return 0, 0, err
	}
	kind, length = head[0], int(binary.LittleEndian.Uint32(head[1:]))
	if length > maxFrame || kind != frameEntries && kind != framePiece && length > maxSmallFrame {
		return 0, 0, fmt.Errorf("a frame of type %q has %d bytes, which is too many", kind, length)
	}
	_, err = c.in.Discard(frameHeader)
	return kind, length, err
}

// readFrame reads the next frame, into buf if it fits.
func (c *conn) readFrame(buf []byte) (kind byte, payload []byte, err error) {
	kind, length, err := c.readHeader()
	if err != nil {
		return 0, nil, err
	}
	payload = slices.Grow(buf[:0], length)[:length]
	_, err = io.ReadFull(c.in, payload)
	return kind, payload, err
}

func (c *conn) readJSON(v any) error {
	kind, payload, err := c.readFrame(nil)
	if err == nil && kind != frameJSON {
		err = errFrame
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(payload, v)
}

func (c *conn) writeJSON(v any) error {
	_, err := c.Write(jsonFrame(frameJSON, v))
	return err
}

// greet sends the dialing node's greeting, and returns the answer.
func (c *conn) greet(own greeting) (theirs greeting, err error) {
	defer time.AfterFunc(greetingTimeout, func() { c.Close() }).Stop()
	if err = c.writeJSON(own); err == nil {
		err = c.readJSON(&theirs)
	}
	return theirs, err
}

var errFrame = errors.New("malformed frame")

// envelope accompanies a raft message.
type envelope struct {
	stamp     time.Duration // of a heartbeat, by the leader's clock; the answer repeats it
	now       int64         // the cluster's time in milliseconds since 1970, as far as the sender knows
	inherited bool          // now comes from a leader, and not from the sender's own time of day
	synced    segment.LSN   // the sender's last synced record
}

const envelopeSize = 25

func messageFrame(env envelope, m *pb.Message) []byte {
	frame := beginFrame(make([]byte, 0, 128), frameMessage)
	frame = appendWords(frame, uint64(env.stamp), uint64(env.now), uint64(env.synced))
	frame, _ = proto.MarshalOptions{}.MarshalAppend(append(frame, flag(env.inherited, 1)), m) // it has no field that could fail
	endFrame(frame)
	return frame
}

func decodeMessage(p []byte) (envelope, *pb.Message, error) {
	m := new(pb.Message)
	if len(p) < envelopeSize || proto.Unmarshal(p[envelopeSize:], m) != nil {
		return envelope{}, nil, errFrame
	}
	return envelope{stamp: time.Duration(word(p, 0)), now: int64(word(p, 1)), synced: segment.LSN(word(p, 2)), inherited: p[24] != 0}, m, nil
}

// address says whom a frame on a trunk is from and for.
type address struct {
	group    uint64
	from, to memberID
}

const (
	addressSize = 24
	beatSize    = 48

	flagInherited = 1
	flagAnswer    = 2
)

func (a address) appendTo(dst []byte) []byte {
	return appendWords(dst, a.group, uint64(a.from), uint64(a.to))
}

func decodeAddress(p []byte) (a address, rest []byte, err error) {
	if len(p) < addressSize {
		return a, nil, errFrame
	}
	return address{word(p, 0), memberID(word(p, 1)), memberID(word(p, 2))}, p[addressSize:], nil
}

// isBeat reports whether appendBeat can encode a message.
func isBeat(m *pb.Message) bool {
	return (m.GetType() == pb.MsgHeartbeat || m.GetType() == pb.MsgHeartbeatResp) && len(m.Context) == 0
}

func appendBeat(dst []byte, env envelope, m *pb.Message) []byte {
	flags := flag(env.inherited, flagInherited) | flag(m.GetType() == pb.MsgHeartbeatResp, flagAnswer)
	return appendWords(dst, uint64(env.stamp), uint64(env.now), uint64(env.synced), m.GetTerm(), m.GetCommit(), uint64(flags))
}

func decodeBeat(a address, p []byte) (envelope, *pb.Message, error) {
	if len(p) != beatSize {
		return envelope{}, nil, errFrame
	}
	kind, flags := pb.MsgHeartbeat, word(p, 5)
	if flags&flagAnswer != 0 {
		kind = pb.MsgHeartbeatResp
	}
	env := envelope{stamp: time.Duration(word(p, 0)), now: int64(word(p, 1)), synced: segment.LSN(word(p, 2)), inherited: flags&flagInherited != 0}
	return env, &pb.Message{Type: &kind, From: new(uint64(a.from)), To: new(uint64(a.to)), Term: new(word(p, 3)), Commit: new(word(p, 4))}, nil
}

// appendHead is a raft MsgApp without its entries. Their terms and indexes are in the batch headers.
type appendHead struct {
	term, commit        uint64
	prevIndex, prevTerm uint64
}

// A batchHead is the batch's length, the size of its segment, and a word of flags.
const (
	appendHeadSize = 32
	batchHeadSize  = 24

	flagBegins    = 1
	flagContinues = 2
)

func (h appendHead) appendTo(dst []byte) []byte {
	return appendWords(dst, h.term, h.commit, h.prevIndex, h.prevTerm)
}

func putBatchHead(dst []byte, e *wal.Entry) {
	appendWords(dst[:0], uint64(len(e.Batch)), uint64(e.FileSize), uint64(flag(e.Begins, flagBegins)|flag(e.Continues, flagContinues)))
}

// decodeEntries returns the raft message and the batches of a frame. The batches point into p.
func decodeEntries(p []byte) (m *pb.Message, batches []wal.Entry, err error) {
	if len(p) < appendHeadSize {
		return nil, nil, errFrame
	}
	m = &pb.Message{Type: pb.MsgApp.Enum(), Term: new(word(p, 0)), Commit: new(word(p, 1)), Index: new(word(p, 2)), LogTerm: new(word(p, 3))}
	for p = p[appendHeadSize:]; len(p) > 0; {
		if len(p) < batchHeadSize || word(p, 0) > uint64(len(p)-batchHeadSize) {
			return nil, nil, errFrame
		}
		end, flags := batchHeadSize+int(word(p, 0)), word(p, 2)
		batch := wal.Entry{Batch: p[batchHeadSize:end], FileSize: int64(word(p, 1)), Begins: flags&flagBegins != 0, Continues: flags&flagContinues != 0}
		stored, ok := batch.Peek()
		if !ok || stored.Index != m.GetIndex()+uint64(len(batches))+1 || stored.Term > m.GetTerm() {
			return nil, nil, errFrame
		}
		entry, err := entryOf(stored)
		if err != nil {
			return nil, nil, err
		}
		m.Entries, batches, p = append(m.Entries, entry), append(batches, batch), p[end:]
	}
	return m, batches, nil
}

func appendWords(dst []byte, words ...uint64) []byte {
	for _, w := range words {
		dst = binary.LittleEndian.AppendUint64(dst, w)
	}
	return dst
}

func word(p []byte, i int) uint64 { return binary.LittleEndian.Uint64(p[8*i:]) }

func flag(set bool, value byte) byte {
	if set {
		return value
	}
	return 0
}
