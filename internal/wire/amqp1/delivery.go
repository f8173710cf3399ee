package amqp1

// maxTagSize is the standard's limit for a delivery tag.
const maxTagSize = 32

// Transfer carries a message, or a part of one.
type Transfer struct {
	Handle             uint32
	DeliveryID         Optional[uint32]
	DeliveryTag        []byte
	MessageFormat      Optional[uint32]
	Settled            Optional[bool]
	More               bool
	ReceiverSettleMode Optional[uint8]
	State              State
	Resume             bool
	Aborted            bool
	Batchable          bool
}

// Code implements [Performative].
func (*Transfer) Code() Code { return CodeTransfer }

// Append implements [Performative].
func (t *Transfer) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeTransfer)
	w.uint(t.Handle)
	w.optionalUint(t.DeliveryID)
	w.binary(t.DeliveryTag)
	w.optionalUint(t.MessageFormat)
	if !w.skip(!t.Settled.Set) {
		w.bool(t.Settled.Value)
	}
	w.flag(t.More)
	w.ubyte(t.ReceiverSettleMode)
	w.add(t.State.append(w.b))
	w.flag(t.Resume)
	w.flag(t.Aborted)
	w.flag(t.Batchable)
	return w.end()
}

func (t *Transfer) decode(f *fields) {
	t.Handle = f.neededUint("handle")
	t.DeliveryID = f.optionalUint("delivery-id")
	if t.DeliveryTag = f.binary("delivery-tag"); len(t.DeliveryTag) > maxTagSize {
		f.fail(Errorf(InvalidField, "the delivery-tag has %d bytes; the limit is %d", len(t.DeliveryTag), maxTagSize))
	}
	t.MessageFormat = f.optionalUint("message-format")
	t.Settled = f.optionalBool("settled")
	t.More = f.bool("more")
	t.ReceiverSettleMode = f.choice("rcv-settle-mode", uint8(Second))
	t.State = f.state("state")
	t.Resume = f.bool("resume")
	t.Aborted = f.bool("aborted")
	t.Batchable = f.bool("batchable")
}

// Disposition reports the state of a range of deliveries.
type Disposition struct {
	Role      Role // of the peer that sends the frame
	First     uint32
	Last      Optional[uint32] // absent: First
	Settled   bool
	State     State
	Batchable bool
}

// Code implements [Performative].
func (*Disposition) Code() Code { return CodeDisposition }

// Append implements [Performative].
func (d *Disposition) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeDisposition)
	w.bool(bool(d.Role))
	w.uint(d.First)
	w.optionalUint(d.Last)
	w.flag(d.Settled)
	w.add(d.State.append(w.b))
	w.flag(d.Batchable)
	return w.end()
}

func (d *Disposition) decode(f *fields) {
	f.need("role")
	d.Role = Role(f.bool("role"))
	d.First = f.neededUint("first")
	d.Last = f.optionalUint("last")
	d.Settled = f.bool("settled")
	d.State = f.state("state")
	d.Batchable = f.bool("batchable")
}
