package cluster

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// The file member has two slots with the same contents: a length, a CRC-32 and a JSON object. They are overwritten in place, so a node
// can vote on a full disk. The first is synced before the second is written, so a crash tears at most one. Damage to one slot never
// brings an older vote back.
const (
	memberName = groupdir.MemberFile
	slotSize   = 32 << 10
	slotHeader = 8
)

// memberState is the contents of the file member.
type memberState struct {
	Cluster string   `json:"cluster"`
	ID      memberID `json:"id"`
	Name    string   `json:"name"`
	// Origin is the first record of the cluster's first entry. Older records were there before the cluster. It is 0 for a node that has
	// not received its copy yet, and such a node has no file.
	Origin segment.LSN `json:"origin"`

	Term uint64   `json:"term"`
	Vote memberID `json:"vote"`

	Membership membership `json:"membership"`
	// Copied is the index at which the folder was copied from a leader, or 0.
	Copied uint64 `json:"copied,omitempty"`
	// Installing is set while the received files replace the node's own.
	Installing bool `json:"installing,omitempty"`
	// Lost is set once the node knows that its log lacks entries that it has acknowledged. It must not vote again under this id.
	Lost bool `json:"lost,omitempty"`
	// Removed is set once the node knows that it was removed.
	Removed bool `json:"removed,omitempty"`
}

// ErrMemberFile marks a member file of which neither slot is sound.
var ErrMemberFile = errors.New("both copies of its contents are damaged")

func encodeSlot(s *memberState) ([]byte, error) {
	text, err := json.Marshal(s)
	if err == nil && len(text) > slotSize-slotHeader {
		err = fmt.Errorf("the membership takes %d bytes, which is too many", len(text))
	}
	slot := binary.LittleEndian.AppendUint32(nil, uint32(len(text)))
	return append(binary.LittleEndian.AppendUint32(slot, crc32.ChecksumIEEE(text)), text...), err
}

func decodeSlot(slot []byte) (s memberState, ok bool) {
	if len(slot) < slotHeader {
		return s, false
	}
	length, text := binary.LittleEndian.Uint32(slot), slot[slotHeader:]
	if length > uint32(len(text)) || crc32.ChecksumIEEE(text[:length]) != binary.LittleEndian.Uint32(slot[4:]) {
		return s, false
	}
	return s, json.Unmarshal(text[:length], &s) == nil && s.ID != 0 && s.Origin != 0
}

// folder is a node's data folder.
type folder struct {
	path string
	disk wal.Disk
}

func (f folder) join(names ...string) string {
	return filepath.Join(append([]string{f.path}, names...)...)
}

// load reads the member file, and repairs a slot that is damaged or older. It returns nil if there is no file.
func (f folder) load() (*memberState, error) {
	data, err := os.ReadFile(f.join(memberName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	slots := [][]byte{data[:min(len(data), slotSize)], data[min(len(data), slotSize):]}
	for i, slot := range slots {
		if s, ok := decodeSlot(slot); ok {
			if slot = slot[:slotHeader+binary.LittleEndian.Uint32(slot)]; !bytes.HasPrefix(slots[1-i], slot) {
				err = f.writeSlots(slot, 1-i)
			}
			return &s, err
		}
	}
	return nil, fmt.Errorf("%s: %w", f.join(memberName), ErrMemberFile)
}

// save stores the state durably.
func (f folder) save(s *memberState) error {
	slot, err := encodeSlot(s)
	if err == nil {
		err = f.writeSlots(slot, 0, 1)
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = f.create(slot)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", f.join(memberName), err)
	}
	return nil
}

func (f folder) writeSlots(slot []byte, places ...int) error {
	file, err := os.OpenFile(f.join(memberName), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	for _, place := range places {
		if _, err := file.WriteAt(slot, int64(place)*slotSize); err != nil {
			return err
		}
		if err := f.sync(file); err != nil {
			return err
		}
	}
	return nil
}

func (f folder) create(slot []byte) error {
	data := make([]byte, 2*slotSize)
	copy(data, slot)
	copy(data[slotSize:], slot)
	file, err := os.OpenFile(f.join(memberName+".new"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := file.Write(data); err != nil {
		return err
	}
	if err := f.sync(file); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), f.join(memberName)); err != nil {
		return err
	}
	return f.syncFolders(f.path)
}

func (f folder) sync(file *os.File) error {
	if f.disk.Datasync != nil {
		return f.disk.Datasync(file)
	}
	return platform.Datasync(file)
}

// syncFolders makes the entries of folders durable. A test's disk must see that, or its power cuts would undo it.
func (f folder) syncFolders(paths ...string) error {
	if f.disk.Datasync == nil {
		return groupdir.Sync(paths...)
	}
	return groupdir.SyncWith(f.disk.Datasync, paths...)
}
