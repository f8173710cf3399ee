package mqttsn

import (
	"hash/crc32"
	"math"
)

// maxTopics limits the topics that a client registers, and separately those that the gateway does for it.
const maxTopics = 256

// topics are a client's registered topics.
type topics struct {
	byName map[string]*topic
	names  map[uint16]string
	asked  int
}

type topic struct {
	id    uint16
	asked bool // the client may publish to it, so it must stay
	known bool // the client has its id
}

// assign returns a topic, and adds it if it is new. Its id is a hash, so an id that a client has kept through a restart of the broker is
// unlikely to name another topic.
func (t *topics) assign(name string, predefined map[uint16]string) *topic {
	if one := t.byName[name]; one != nil {
		return one
	}
	if t.byName == nil {
		t.byName, t.names = map[string]*topic{}, map[uint16]string{}
	}
	for name, one := range t.byName {
		if len(t.byName)-t.asked < maxTopics {
			break
		} else if !one.asked {
			delete(t.names, one.id)
			delete(t.byName, name)
		}
	}
	id := uint16(crc32.ChecksumIEEE([]byte(name)))
	for id == 0 || id == math.MaxUint16 || t.names[id] != "" || predefined[id] != "" {
		id++
	}
	t.byName[name], t.names[id] = &topic{id: id}, name
	return t.byName[name]
}

// register is assign at the client's request. It returns 0 at the limit.
func (t *topics) register(name string, predefined map[uint16]string) uint16 {
	one := t.assign(name, predefined)
	if !one.asked {
		if t.asked == maxTopics {
			return 0
		}
		one.asked = true
		t.asked++
	}
	return one.id
}

func (t *topics) setKnown(id uint16, known bool) {
	if one := t.byName[t.names[id]]; one != nil {
		one.known = known
	}
}

// doubtAll is for a client that may have restarted.
func (t *topics) doubtAll() {
	for _, one := range t.byName {
		one.known = false
	}
}
