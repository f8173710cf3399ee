package segment

import (
	"encoding/binary"
	"math"
)

// Publisher is a connection, with the records that it has published.
type Publisher struct {
	User, Connection, Peer string
	Login                  uint64  // tells users of one name apart
	Records                []Range // ascending
}

// AppendPublishers adds a record that says who has published earlier records. Names are cut to 255 bytes.
func (b *Batch) AppendPublishers(timeMs int64, vhost uint32, all []Publisher) {
	var p []byte
	for i := range all {
		one := &all[i]
		for _, name := range [...]string{one.User, one.Connection, one.Peer} {
			name = name[:min(len(name), math.MaxUint8)]
			p = append(append(p, byte(len(name))), name...)
		}
		p = binary.AppendUvarint(binary.AppendUvarint(p, one.Login), uint64(len(one.Records)))
		last := LSN(0)
		for _, r := range one.Records {
			p, last = binary.AppendUvarint(binary.AppendUvarint(p, uint64(r.From-last)), uint64(r.To-r.From)), r.To
		}
	}
	b.Append(KindPublishers, 0, vhost, timeMs, p)
}

// Publishers decodes a publishers record.
func (r Record) Publishers() (all []Publisher, err error) {
	p, sound := r.Payload(), r.Kind() == KindPublishers
	number := func(most uint64) uint64 {
		n, used := binary.Uvarint(p)
		if sound = sound && used > 0 && n <= most; !sound {
			return 0
		}
		p = p[used:]
		return n
	}
	name := func() (text string) {
		if sound = sound && len(p) > 0 && int(p[0]) < len(p); sound {
			end := 1 + int(p[0])
			text, p = string(p[1:end]), p[end:]
		}
		return text
	}
	for sound && len(p) > 0 {
		one, last := Publisher{User: name(), Connection: name(), Peer: name(), Login: number(math.MaxUint64)}, LSN(0)
		for range number(uint64(len(p) / 2)) {
			from := last + LSN(number(uint64(r.LSN()-last)))
			last = from + LSN(number(uint64(r.LSN()-from)))
			one.Records = append(one.Records, Range{from, last})
		}
		all = append(all, one)
	}
	if !sound {
		return nil, corrupt(RecordHeaderSize, r.LSN(), "not a list of publishers")
	}
	return all, nil
}
