package mqttsn

import (
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/frontend/sensor"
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

// assign returns a topic, and adds it if it is new. Its id is a hash, so an id that a client has kept beyond the end of its session is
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

// encode returns the topics for the log, each as "ID FLAGS NAME". The flags are a for asked and k for known.
func (t *topics) encode() (all mqtt.Properties) {
	for _, id := range slices.Sorted(maps.Keys(t.names)) {
		one, flags := t.byName[t.names[id]], ""
		if one.asked {
			flags += "a"
		}
		if one.known {
			flags += "k"
		}
		all = all.AppendPair([]byte(sensor.TopicProperty), fmt.Appendf(nil, "%d %s %s", id, flags, t.names[id]))
	}
	return all
}

// restore is the reverse of encode.
func (t *topics) restore(all mqtt.Properties) {
	*t = topics{byName: map[string]*topic{}, names: map[uint16]string{}}
	for p := range all.All() {
		number, rest, _ := strings.Cut(string(p.Value), " ")
		flags, name, _ := strings.Cut(rest, " ")
		id, err := strconv.ParseUint(number, 10, 16)
		if err != nil || name == "" || t.byName[name] != nil || t.names[uint16(id)] != "" {
			continue
		}
		one := &topic{id: uint16(id), asked: strings.Contains(flags, "a") && t.asked < maxTopics, known: strings.Contains(flags, "k")}
		t.byName[name], t.names[one.id] = one, name
		if one.asked {
			t.asked++
		}
	}
}

// doubtAll is for a client that may have restarted.
func (t *topics) doubtAll() {
	for _, one := range t.byName {
		one.known = false
	}
}
