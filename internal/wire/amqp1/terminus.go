package amqp1

// Terminus holds the fields that sources and targets have in common.
type Terminus struct {
	Address               string // empty if it is absent
	Durable               uint32 // 0 none, 1 configuration, 2 unsettled state
	ExpiryPolicy          Symbol // empty means session-end
	Timeout               uint32 // in seconds
	Dynamic               bool
	DynamicNodeProperties Map
	Capabilities          []Symbol
}

// Source is where a link's messages come from.
type Source struct {
	Terminus
	DistributionMode Symbol
	Filter           Map
	DefaultOutcome   State
	Outcomes         []Symbol
}

// Target is where a link's messages go.
type Target struct {
	Terminus
	// Coordinator makes the target a transaction coordinator, which has only capabilities.
	Coordinator bool
}

// appendHead appends the fields that come first in both kinds.
func (t *Terminus) appendHead(w *composite) {
	w.string(t.Address)
	w.nonZeroUint(t.Durable)
	w.symbol(t.ExpiryPolicy)
	w.nonZeroUint(t.Timeout)
	w.flag(t.Dynamic)
	w.dictionary(t.DynamicNodeProperties)
}

func (t *Terminus) decodeHead(f *fields) {
	t.Address = f.string("address")
	t.Durable = f.uint("durable")
	t.ExpiryPolicy = f.symbol("expiry-policy")
	t.Timeout = f.uint("timeout")
	t.Dynamic = f.bool("dynamic")
	t.DynamicNodeProperties = f.dictionary("dynamic-node-properties")
}

func (s *Source) append(dst []byte) []byte {
	if s == nil {
		return AppendNull(dst)
	}
	w := beginComposite(dst, CodeSource)
	s.appendHead(&w)
	w.symbol(s.DistributionMode)
	w.dictionary(s.Filter)
	w.add(s.DefaultOutcome.append(w.b))
	w.symbols(s.Outcomes)
	w.symbols(s.Capabilities)
	return w.end()
}

func (f *fields) source() *Source {
	inner, ok := f.composite("source", CodeSource)
	if !ok {
		return nil
	}
	s := new(Source)
	s.decodeHead(&inner)
	s.DistributionMode = inner.symbol("distribution-mode")
	s.Filter = inner.dictionary("filter")
	s.DefaultOutcome = inner.state("default-outcome")
	s.Outcomes = inner.symbols("outcomes")
	s.Capabilities = inner.symbols("capabilities")
	f.fail(inner.end())
	return s
}

func (t *Target) append(dst []byte) []byte {
	var w composite
	switch {
	case t == nil:
		return AppendNull(dst)
	case t.Coordinator:
		w = beginComposite(dst, CodeCoordinator)
	default:
		w = beginComposite(dst, CodeTarget)
		t.appendHead(&w)
	}
	w.symbols(t.Capabilities)
	return w.end()
}

func (f *fields) target() *Target {
	v := f.next("target", KindDescribed)
	if v == nil {
		return nil
	}
	code, list := v.Code()
	t, inner := &Target{Coordinator: code == CodeCoordinator}, fieldsOf(code, list)
	if code == CodeTarget {
		t.decodeHead(&inner)
	} else if !t.Coordinator {
		f.wrongType("target", v, "target or coordinator")
	}
	t.Capabilities = inner.symbols("capabilities")
	f.fail(inner.end())
	return t
}
