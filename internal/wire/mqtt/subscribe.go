package mqtt

import "encoding/binary"

// Subscribe is a SUBSCRIBE, or an UNSUBSCRIBE, whose filters have no options.
type Subscribe struct {
	ID         uint16
	Properties Properties
	Filters    []Filter
}

// Filter is a topic filter with what is asked of it. Name is borrowed.
type Filter struct {
	Name []byte
	Options
}

// Options are those of a subscription.
type Options struct {
	QoS               uint8
	NoLocal           bool  // nothing that the client published itself
	RetainAsPublished bool  // keep the flag of messages
	RetainHandling    uint8 // 0 sends retained messages, 1 only if the subscription is new, 2 never
}

// The bits of the options.
const (
	optionNoLocal           = 4
	optionRetainAsPublished = 8
	optionRetainHandling    = 4 // from this bit on
	optionsReserved         = 0xc0
)

// maxFilters limits the filters in one packet. A parsed filter takes up to eight times its size on the wire.
const maxFilters = 16_384

// ParseSubscribe reads a SUBSCRIBE or an UNSUBSCRIBE. It refuses one with more than 16,384 filters.
func ParseSubscribe(p Packet, v Version) (s Subscribe, err error) {
	r := reader{rest: p.Body, of: p.Type}
	s.ID = r.id()
	if v == V5 {
		s.Properties = r.properties(p.Type)
	}
	if r.err == nil && len(r.rest) == 0 {
		r.fail(ProtocolError, "at least one topic filter is required")
	}
	for r.err == nil && len(r.rest) > 0 {
		if len(s.Filters) == maxFilters {
			r.fail(QuotaExceeded, "the limit of %d topic filters in one packet is exceeded", maxFilters)
			break
		}
		f := Filter{Name: r.name("a topic filter")}
		if p.Type == SUBSCRIBE {
			f.Options = r.options(v)
		}
		s.Filters = append(s.Filters, f)
	}
	return s, r.err
}

func (r *reader) options(v Version) Options {
	b := r.uint8("the options of a subscription")
	o := Options{QoS: b & 3}
	reserved := byte(optionsReserved)
	if v == V5 {
		o.NoLocal, o.RetainAsPublished = b&optionNoLocal != 0, b&optionRetainAsPublished != 0
		o.RetainHandling = b >> optionRetainHandling & 3
	} else if reserved = 0xfc; v == V31 {
		reserved = 0
	}
	switch {
	case b&reserved != 0:
		r.fail(MalformedPacket, "invalid subscription options %#x", b)
	case o.QoS == 3 || o.RetainHandling == 3:
		r.fail(ProtocolError, "invalid subscription options %#x", b)
	}
	return o
}

// AppendSubscribe appends a SUBSCRIBE or an UNSUBSCRIBE.
func AppendSubscribe(dst []byte, v Version, t Type, s *Subscribe) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint16(begin(dst, t, 2), s.ID)
	if v == V5 {
		dst = s.Properties.appendTo(dst)
	}
	for _, f := range s.Filters {
		if dst = appendBinary(dst, f.Name); t == SUBSCRIBE {
			dst = append(dst, f.Options.bits(v))
		}
	}
	return end(dst, start)
}

func (o Options) bits(v Version) byte {
	b := o.QoS
	if v != V5 {
		return b
	}
	if o.NoLocal {
		b |= optionNoLocal
	}
	if o.RetainAsPublished {
		b |= optionRetainAsPublished
	}
	return b | o.RetainHandling<<optionRetainHandling
}

// Suback is a SUBACK or an UNSUBACK, with a code for each filter. UNSUBACK of 3.x has none.
type Suback struct {
	ID         uint16
	Properties Properties
	Codes      []ReasonCode
}

// ParseSuback reads a SUBACK or an UNSUBACK.
func ParseSuback(p Packet, v Version) (s Suback, err error) {
	r := reader{rest: p.Body, of: p.Type}
	s.ID = r.id()
	if v == V5 {
		s.Properties = r.properties(p.Type)
	}
	if p.Type == UNSUBACK && v != V5 {
		return s, r.end()
	}
	for _, b := range r.rest {
		code := ReasonCode(b)
		if v != V5 && code.Failed() {
			code = UnspecifiedError // there is one for all
		}
		s.Codes = append(s.Codes, code)
	}
	return s, r.err
}

// AppendSuback appends a SUBACK or an UNSUBACK.
func AppendSuback(dst []byte, v Version, t Type, s *Suback) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint16(begin(dst, t, 0), s.ID)
	switch {
	case v == V5:
		dst = s.Properties.appendTo(dst)
	case t == UNSUBACK:
		return end(dst, start)
	}
	for _, code := range s.Codes {
		if v != V5 && code.Failed() {
			code = v3Refused
		}
		dst = append(dst, byte(code))
	}
	return end(dst, start)
}
