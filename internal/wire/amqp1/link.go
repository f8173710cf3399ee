package amqp1

// Role is the role of a link's endpoint.
type Role bool

// The roles.
const (
	Sender   Role = false
	Receiver Role = true
)

// SenderSettleMode says whether a sender settles its deliveries as it sends them.
type SenderSettleMode uint8

// The modes of a sender. An attach without one is decoded as Mixed.
const (
	Unsettled SenderSettleMode = iota
	Settled
	Mixed
)

// ReceiverSettleMode says whether a receiver settles a delivery before or after its sender.
type ReceiverSettleMode uint8

// The modes of a receiver.
const (
	First ReceiverSettleMode = iota
	Second
)

// Attach attaches a link to a session.
type Attach struct {
	Name                 string
	Handle               uint32
	Role                 Role // of the peer that sends the frame
	SenderSettleMode     SenderSettleMode
	ReceiverSettleMode   ReceiverSettleMode
	Source               *Source
	Target               *Target
	Unsettled            Map
	IncompleteUnsettled  bool
	InitialDeliveryCount Optional[uint32]
	MaxMessageSize       uint64 // 0: no limit
	OfferedCapabilities  []Symbol
	DesiredCapabilities  []Symbol
	Properties           Map

	// Identified says that the name, handle and role were decoded, even if a later field is invalid. It is not encoded.
	Identified bool
}

// Code implements [Performative].
func (*Attach) Code() Code { return CodeAttach }

// Append implements [Performative].
func (a *Attach) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeAttach)
	w.add(AppendString(w.b, a.Name))
	w.uint(a.Handle)
	w.bool(bool(a.Role))
	w.ubyte(Some(uint8(a.SenderSettleMode)))
	w.ubyte(Some(uint8(a.ReceiverSettleMode)))
	w.add(a.Source.append(w.b))
	w.add(a.Target.append(w.b))
	w.dictionary(a.Unsettled)
	w.flag(a.IncompleteUnsettled)
	w.optionalUint(a.InitialDeliveryCount)
	if !w.skip(a.MaxMessageSize == 0) {
		w.add(AppendUlong(w.b, a.MaxMessageSize))
	}
	w.symbols(a.OfferedCapabilities)
	w.symbols(a.DesiredCapabilities)
	w.dictionary(a.Properties)
	return w.end()
}

func (a *Attach) decode(f *fields) {
	f.need("name")
	a.Name = f.string("name")
	a.Handle = f.neededUint("handle")
	f.need("role")
	a.Role = Role(f.bool("role"))
	a.Identified = f.err == nil
	a.SenderSettleMode = SenderSettleMode(f.choice("snd-settle-mode", uint8(Mixed)).Or(uint8(Mixed)))
	a.ReceiverSettleMode = ReceiverSettleMode(f.choice("rcv-settle-mode", uint8(Second)).Value)
	a.Source = f.source()
	a.Target = f.target()
	a.Unsettled = f.dictionary("unsettled")
	a.IncompleteUnsettled = f.bool("incomplete-unsettled")
	a.InitialDeliveryCount = f.optionalUint("initial-delivery-count")
	a.MaxMessageSize = number[uint64](f, "max-message-size", KindUlong).Value
	a.OfferedCapabilities = f.symbols("offered-capabilities")
	a.DesiredCapabilities = f.symbols("desired-capabilities")
	a.Properties = f.dictionary("properties")
}

// Flow states a session's windows and, with a handle, a link's credit.
type Flow struct {
	NextIncomingID Optional[uint32]
	IncomingWindow uint32
	NextOutgoingID uint32
	OutgoingWindow uint32
	Handle         Optional[uint32]
	DeliveryCount  Optional[uint32]
	LinkCredit     Optional[uint32]
	Available      Optional[uint32]
	Drain          bool
	Echo           bool
	Properties     Map
}

// Code implements [Performative].
func (*Flow) Code() Code { return CodeFlow }

// Append implements [Performative].
func (l *Flow) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeFlow)
	w.optionalUint(l.NextIncomingID)
	w.uint(l.IncomingWindow)
	w.uint(l.NextOutgoingID)
	w.uint(l.OutgoingWindow)
	w.optionalUint(l.Handle)
	w.optionalUint(l.DeliveryCount)
	w.optionalUint(l.LinkCredit)
	w.optionalUint(l.Available)
	w.flag(l.Drain)
	w.flag(l.Echo)
	w.dictionary(l.Properties)
	return w.end()
}

func (l *Flow) decode(f *fields) {
	l.NextIncomingID = f.optionalUint("next-incoming-id")
	l.IncomingWindow = f.neededUint("incoming-window")
	l.NextOutgoingID = f.neededUint("next-outgoing-id")
	l.OutgoingWindow = f.neededUint("outgoing-window")
	l.Handle = f.optionalUint("handle")
	l.DeliveryCount = f.optionalUint("delivery-count")
	l.LinkCredit = f.optionalUint("link-credit")
	l.Available = f.optionalUint("available")
	l.Drain = f.bool("drain")
	l.Echo = f.bool("echo")
	l.Properties = f.dictionary("properties")
}

// Detach detaches a link from its session.
type Detach struct {
	Handle uint32
	Closed bool
	Error  *Error
}

// Code implements [Performative].
func (*Detach) Code() Code { return CodeDetach }

// Append implements [Performative].
func (d *Detach) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeDetach)
	w.uint(d.Handle)
	w.flag(d.Closed)
	w.add(d.Error.append(w.b))
	return w.end()
}

func (d *Detach) decode(f *fields) {
	d.Handle = f.neededUint("handle")
	d.Closed = f.bool("closed")
	d.Error = f.error("error")
}
