package cluster

import (
	"bytes"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// exampleEntries returns the payload of a frame with one batch, which adds a member in entry 8.
func exampleEntries() (payload []byte, entry wal.Entry) {
	b := segment.Batch{Term: 3, Index: 8}
	b.Append(segment.KindMembers, 0, 0, 1, change{Op: opAdd, ID: 9, Name: "c"}.payload())
	entry = wal.Entry{Batch: b.Seal(20, 1, 1, 0), Begins: true, FileSize: 1 << 20}
	payload = append(appendHead{term: 4, commit: 6, prevIndex: 7, prevTerm: 2}.appendTo(nil), make([]byte, batchHeadSize)...)
	putBatchHead(payload[appendHeadSize:], &entry)
	return append(payload, entry.Batch...), entry
}

func TestEntriesComeFromTheirBatches(t *testing.T) {
	payload, want := exampleEntries()
	m, batches, err := decodeEntries(payload)
	if err != nil || m.GetTerm() != 4 || m.GetCommit() != 6 || m.GetIndex() != 7 || m.GetLogTerm() != 2 {
		t.Fatalf("%v, %v", m, err)
	}
	if got := batches[0]; !bytes.Equal(got.Batch, want.Batch) || !got.Begins || got.Continues || got.FileSize != want.FileSize {
		t.Errorf("batch %+v", got)
	}
	var s storage
	if err := s.append(m.Entries); err != nil || *s.changeAt(8) != (change{Index: 8, Op: opAdd, ID: 9, Name: "c"}) {
		t.Errorf("changes %+v, %v", s.changes, err)
	}
	for n := range len(payload) {
		if _, _, err := decodeEntries(payload[:n]); err == nil && n != appendHeadSize {
			t.Errorf("%d of %d bytes are accepted", n, len(payload))
		}
	}
}

func FuzzDecode(f *testing.F) {
	entries, _ := exampleEntries()
	slot, _ := encodeSlot(&memberState{ID: 1, Origin: 1})
	f.Add(entries)
	f.Add(slot)
	f.Add(messageFrame(envelope{stamp: 1}, &pb.Message{Type: pb.MsgHeartbeat.Enum()})[frameHeader:])
	f.Add(appendBeat(address{1, 2, 3}.appendTo(nil), envelope{stamp: 1, inherited: true}, &pb.Message{Term: new(uint64(4))}))
	f.Fuzz(func(t *testing.T, p []byte) {
		a, rest, _ := decodeAddress(p)
		if env, m, err := decodeBeat(a, rest); err == nil {
			if again, same, err := decodeBeat(a, appendBeat(nil, env, m)); err != nil || again != env || !isBeat(m) || !proto.Equal(m, same) {
				t.Errorf("%+v and %v became %+v and %v: %v", env, m, again, same, err)
			}
		}
		if m, batches, err := decodeEntries(p); err == nil && len(batches) > 0 {
			if err := new(storage).append(m.Entries); err != nil || len(batches) != len(m.Entries) {
				t.Errorf("%d batches for %d entries: %v", len(batches), len(m.Entries), err)
			}
		}
		if env, m, err := decodeMessage(p); err == nil {
			if again, _, err := decodeMessage(messageFrame(env, m)[frameHeader:]); err != nil || again != env {
				t.Errorf("%+v became %+v: %v", env, again, err)
			}
		}
		if s, ok := decodeSlot(p); ok && s.ID == 0 {
			t.Error("a member without an id")
		}
	})
}
