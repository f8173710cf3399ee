package amqp1

// State is the state of a delivery. The zero State is null.
type State struct {
	// Code is that of an outcome, CodeReceived, CodeUnknown, or 0 for none.
	Code Code
	// TxnID is the new transaction of a declared outcome. With any other code, it makes this a transactional state unless it is nil.
	TxnID []byte
	// Error belongs to a rejected outcome.
	Error *Error
	// These belong to a modified outcome. Annotations is a map, or empty.
	DeliveryFailed, UndeliverableHere bool
	Annotations                       Value
}

// InTransaction reports whether s is a transactional state.
func (s *State) InTransaction() bool { return s.TxnID != nil && s.Code != CodeDeclared }

func (s *State) append(dst []byte) []byte {
	if !s.InTransaction() {
		return s.appendOutcome(dst)
	}
	w := beginComposite(dst, CodeTransactionalState)
	w.binary(s.TxnID)
	w.add(s.appendOutcome(w.b))
	return w.end()
}

func (s *State) appendOutcome(dst []byte) []byte {
	if s.Code == 0 {
		return AppendNull(dst)
	}
	w := beginComposite(dst, s.Code)
	switch s.Code {
	case CodeReceived:
		w.uint(0)
		w.add(AppendUlong(w.b, 0))
	case CodeRejected:
		w.add(s.Error.append(w.b))
	case CodeModified:
		w.flag(s.DeliveryFailed)
		w.flag(s.UndeliverableHere)
		w.add(Append(w.b, s.Annotations))
	case CodeDeclared:
		w.binary(s.TxnID)
	}
	return w.end()
}

func (f *fields) state(name string) (s State) {
	v := f.next(name, KindDescribed)
	if v == nil {
		return s
	}
	code, list := v.Code()
	if code == CodeAccepted && list[0] == typeList0 { // as almost always
		return State{Code: code}
	}
	if code != CodeTransactionalState {
		return f.outcome(v)
	}
	inner := fieldsOf(code, list)
	inner.need("txn-id")
	id := inner.binary("txn-id")
	if s = inner.outcome(inner.next("outcome", KindDescribed)); s.Code == CodeDeclared {
		s.Code = CodeUnknown
	}
	s.TxnID = id
	f.fail(inner.end())
	return s
}

// outcome decodes a state that is not transactional.
func (f *fields) outcome(v Value) (s State) {
	if v == nil {
		return s
	}
	code, list := v.Code()
	inner := fieldsOf(code, list)
	switch s.Code = code; code {
	case CodeAccepted, CodeReleased:
	case CodeReceived:
		inner.uint("section-number")
		inner.next("section-offset", KindUlong)
	case CodeRejected:
		s.Error = inner.error("error")
	case CodeModified:
		s.DeliveryFailed, s.UndeliverableHere = inner.bool("delivery-failed"), inner.bool("undeliverable-here")
		s.Annotations = inner.next("message-annotations", KindMap)
		inner.fail(s.Annotations.Check())
	case CodeDeclared:
		inner.need("txn-id")
		s.TxnID = inner.binary("txn-id")
	default:
		return State{Code: CodeUnknown}
	}
	f.fail(inner.end())
	return s
}

// Control is the body of a message to a transaction coordinator.
type Control struct {
	// Code is CodeDeclare or CodeDischarge.
	Code Code
	// Global says that a declare names a distributed transaction. It is not encoded.
	Global bool
	// These belong to a discharge.
	TxnID []byte
	Fail  bool
}

// ParseControl decodes the content of an amqp-value section.
func ParseControl(v Value) (c Control, err error) {
	code, list := v.Code()
	f := fieldsOf(code, list)
	switch c.Code = code; code {
	case CodeDeclare:
		c.Global = !f.items.Next().IsNull()
	case CodeDischarge:
		f.need("txn-id")
		c.TxnID, c.Fail = f.binary("txn-id"), f.bool("fail")
	default:
		return c, Errorf(DecodeError, "a message to a coordinator must hold a declare or a discharge")
	}
	return c, f.end()
}

// Append appends the control message as an amqp-value section.
func (c *Control) Append(dst []byte) []byte {
	w := beginComposite(AppendDescriptor(dst, CodeValue), c.Code)
	w.binary(c.TxnID)
	w.flag(c.Fail)
	return w.end()
}
