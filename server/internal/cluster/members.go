package cluster

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/group"
)

// featureLevel is the highest level that this build understands. A build that writes records which older ones would misread raises it,
// and writes them only once the cluster has that level.
const featureLevel = group.LevelSuspension

// level returns the feature level that all running members have. The stored one is lower until the first leader of this version raises it.
func (m *membership) level() int { return max(m.Level, group.BaseLevel) }

// memberID is a raft id.
type memberID uint64

func newID() memberID {
	var random [8]byte
	_, _ = rand.Read(random[:])                                   // never fails
	return memberID(binary.LittleEndian.Uint64(random[:])>>1 | 1) // raft reserves 0 and the highest values
}

func (id memberID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

type member struct {
	ID    memberID `json:"id"`
	Name  string   `json:"name"`
	Voter bool     `json:"voter"`
}

// change is one change of the membership. Its entry is a batch with a single record of the kind segment.KindMembers.
type change struct {
	Index uint64   `json:"index"`
	Op    string   `json:"op"`
	ID    memberID `json:"id,omitempty"`
	Name  string   `json:"name,omitempty"`
	Level int      `json:"level,omitempty"`

	layout *Layout // dropped once the change is applied
}

const (
	opAdd     = "cluster.add" // as a learner
	opPromote = "cluster.promote"
	opRemove  = "cluster.remove"
	opLevel   = "cluster.level"
	opDemote  = "cluster.demote"
	opLayout  = "cluster.layout"
)

var confChangeTypes = map[string]pb.ConfChangeType{
	opAdd: pb.ConfChangeAddLearnerNode, opPromote: pb.ConfChangeAddNode, opRemove: pb.ConfChangeRemoveNode, opLevel: pb.ConfChangeUpdateNode,
	opDemote: pb.ConfChangeAddLearnerNode, opLayout: pb.ConfChangeUpdateNode,
}

// payload encodes the change as a field table, which the log tools can print.
func (c change) payload() []byte {
	if c.Op == opLayout {
		text, _ := json.Marshal(c.layout) // it has no field that could fail
		return amqp.Table{"op": c.Op, "layout": string(text)}.Raw()
	}
	if c.Op == opLevel {
		return amqp.Table{"op": c.Op, "level": int64(c.Level)}.Raw()
	}
	return amqp.Table{"op": c.Op, "node": c.Name, "id": c.ID.String()}.Raw()
}

func decodeChange(index uint64, payload []byte) (change, error) {
	t, err := amqp.RawTable(payload).Decode()
	if err != nil {
		return change{}, fmt.Errorf("change of members in entry %d: %w", index, err)
	}
	c := change{Index: index}
	c.Op, _ = t["op"].(string)
	c.Name, _ = t["node"].(string)
	hex, _ := t["id"].(string)
	id, _ := strconv.ParseUint(hex, 16, 63)
	level, _ := amqp.Int(t["level"])
	c.ID, c.Level = memberID(id), int(level)
	if _, known := confChangeTypes[c.Op]; !known || (c.ID == 0) != (c.Op == opLevel || c.Op == opLayout) {
		return change{}, fmt.Errorf("change of members in entry %d: unknown operation %q on id %q", index, c.Op, hex)
	}
	if text, _ := t["layout"].(string); c.Op == opLayout {
		c.layout = new(Layout)
		if err := c.layout.UnmarshalJSON([]byte(text)); err != nil {
			return change{}, fmt.Errorf("change of members in entry %d: %w", index, err)
		}
		c.layout.Index = index
	}
	return c, nil
}

func (c change) confChange() *pb.ConfChange {
	return &pb.ConfChange{Type: confChangeTypes[c.Op].Enum(), NodeId: new(uint64(c.ID))}
}

// membership is the result of the committed changes. It is a value: with returns a new one.
type membership struct {
	Members []member `json:"members"`
	Level   int      `json:"level"`
	// Unproven is set in a cluster that was founded without data, until it has a second voter. It serves no clients before.
	Unproven bool `json:"unproven,omitempty"`
	// Layout is set in group 0 of a cluster with several groups.
	Layout *Layout `json:"layout,omitempty"`
	// Recent has the latest changes, for followers that still need their entries. Forgotten is the index of the newest that it lacks.
	Recent    []change `json:"recent"`
	Forgotten uint64   `json:"forgotten,omitempty"`
}

// maxRecent keeps the membership within a slot of the member file.
const maxRecent = 64

// index returns the index of the last change, or 0.
func (m *membership) index() uint64 {
	if len(m.Recent) == 0 {
		return 0
	}
	return m.Recent[len(m.Recent)-1].Index
}

func (m membership) with(c change) membership {
	m.Members = slices.Clone(m.Members)
	switch i := slices.IndexFunc(m.Members, func(x member) bool { return x.ID == c.ID }); {
	case c.Op == opAdd:
		m.Members = append(m.Members, member{ID: c.ID, Name: c.Name})
	case c.Op == opPromote && i >= 0:
		m.Members[i].Voter, m.Unproven = true, false
	case c.Op == opRemove && i >= 0:
		m.Members = slices.Delete(m.Members, i, i+1)
	case c.Op == opLevel:
		m.Level = c.Level
	case c.Op == opDemote && i >= 0:
		m.Members[i].Voter = false
	case c.Op == opLayout:
		m.Layout, c.layout = c.layout, nil
	}
	if m.Recent = append(slices.Clip(m.Recent), c); len(m.Recent) > maxRecent {
		m.Forgotten, m.Recent = m.Recent[0].Index, m.Recent[1:]
	}
	return m
}

func (m *membership) find(id memberID) (member, bool) {
	for _, x := range m.Members {
		if x.ID == id {
			return x, true
		}
	}
	return member{}, false
}

// removed returns the ids that the recent changes have removed.
func (m *membership) removed() (ids []memberID) {
	for _, c := range m.Recent {
		if c.Op == opRemove {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// spare is [OverMajority] for the group's members.
func (m *membership) spare(ok func(member) bool) int {
	return OverMajority(m.Members, func(x member) bool { return x.Voter }, ok)
}

// OverMajority returns by how many the voters for which ok is true exceed a majority. It is negative if they are no majority.
func OverMajority[M any](members []M, votes, ok func(M) bool) int {
	voters, good := 0, 0
	for _, x := range members {
		if votes(x) {
			if voters++; ok(x) {
				good++
			}
		}
	}
	return good - (voters/2 + 1)
}

func (m *membership) confState() *pb.ConfState {
	state := new(pb.ConfState)
	for _, x := range m.Members {
		if x.Voter {
			state.Voters = append(state.Voters, uint64(x.ID))
		} else {
			state.Learners = append(state.Learners, uint64(x.ID))
		}
	}
	return state
}

// condition is what the leader knows of a member.
type condition struct {
	up, caughtUp bool
	level        int // 0 until the member has reported it
}

// nextChange returns the change that the leader should make, if any. joining has the nodes that ask to be added.
//
// A seat's old id goes before the new one is promoted, so that one machine never has two votes. A voter that answers keeps its seat.
func (m *membership) nextChange(joining []member, of func(memberID) condition) (change, bool) {
	return m.nextChangeAmong(joining, of, func(member) bool { return true })
}

// nextChangeAmong is nextChange, but promotes only the learners for which seated is true.
func (m *membership) nextChangeAmong(joining []member, of func(memberID) condition, seated func(member) bool) (change, bool) {
	for _, j := range joining {
		taken := slices.ContainsFunc(m.Members, func(x member) bool { return x.ID == j.ID || x.Name == j.Name && of(x.ID).up })
		if taken || slices.Contains(m.removed(), j.ID) {
			continue
		}
		if former := slices.IndexFunc(m.Members, func(x member) bool { return x.Name == j.Name && !x.Voter }); former >= 0 {
			return change{Op: opRemove, ID: m.Members[former].ID, Name: j.Name}, true
		}
		return change{Op: opAdd, ID: j.ID, Name: j.Name}, true
	}
	for _, learner := range m.Members {
		former := slices.IndexFunc(m.Members, func(x member) bool { return x.Name == learner.Name && x.Voter })
		switch {
		case learner.Voter:
		case former >= 0 && of(m.Members[former].ID).up: // it has returned with its data
			return change{Op: opRemove, ID: learner.ID, Name: learner.Name}, true
		case !of(learner.ID).caughtUp:
		case former >= 0:
			return change{Op: opRemove, ID: m.Members[former].ID, Name: learner.Name}, true
		case seated(learner):
			return change{Op: opPromote, ID: learner.ID, Name: learner.Name}, true
		}
	}
	oldest := slices.MinFunc(m.Members, func(a, b member) int { return cmp.Compare(of(a.ID).level, of(b.ID).level) })
	level := max(of(oldest.ID).level, group.BaseLevel) // an absent member with a lower level cannot return until it is upgraded
	return change{Op: opLevel, Level: level}, level > m.Level
}
