package amqp1

// Open opens a connection.
type Open struct {
	ContainerID         string
	Hostname            string
	MaxFrameSize        Optional[uint32] // absent: no limit
	ChannelMax          Optional[uint16] // absent: no limit
	IdleTimeOut         uint32           // in milliseconds
	OutgoingLocales     []Symbol
	IncomingLocales     []Symbol
	OfferedCapabilities []Symbol
	DesiredCapabilities []Symbol
	Properties          Map
}

// Code implements [Performative].
func (*Open) Code() Code { return CodeOpen }

// Append implements [Performative].
func (o *Open) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeOpen)
	w.add(AppendString(w.b, o.ContainerID))
	w.string(o.Hostname)
	w.optionalUint(o.MaxFrameSize)
	w.ushort(o.ChannelMax)
	w.nonZeroUint(o.IdleTimeOut)
	w.symbols(o.OutgoingLocales)
	w.symbols(o.IncomingLocales)
	w.symbols(o.OfferedCapabilities)
	w.symbols(o.DesiredCapabilities)
	w.dictionary(o.Properties)
	return w.end()
}

func (o *Open) decode(f *fields) {
	f.need("container-id")
	o.ContainerID = f.string("container-id")
	o.Hostname = f.string("hostname")
	o.MaxFrameSize = f.optionalUint("max-frame-size")
	o.ChannelMax = number[uint16](f, "channel-max", KindUshort)
	o.IdleTimeOut = f.uint("idle-time-out")
	o.OutgoingLocales = f.symbols("outgoing-locales")
	o.IncomingLocales = f.symbols("incoming-locales")
	o.OfferedCapabilities = f.symbols("offered-capabilities")
	o.DesiredCapabilities = f.symbols("desired-capabilities")
	o.Properties = f.dictionary("properties")
}

// Begin begins a session.
type Begin struct {
	RemoteChannel       Optional[uint16] // only in an answer
	NextOutgoingID      uint32
	IncomingWindow      uint32
	OutgoingWindow      uint32
	HandleMax           Optional[uint32] // absent: no limit
	OfferedCapabilities []Symbol
	DesiredCapabilities []Symbol
	Properties          Map
}

// Code implements [Performative].
func (*Begin) Code() Code { return CodeBegin }

// Append implements [Performative].
func (b *Begin) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeBegin)
	w.ushort(b.RemoteChannel)
	w.uint(b.NextOutgoingID)
	w.uint(b.IncomingWindow)
	w.uint(b.OutgoingWindow)
	w.optionalUint(b.HandleMax)
	w.symbols(b.OfferedCapabilities)
	w.symbols(b.DesiredCapabilities)
	w.dictionary(b.Properties)
	return w.end()
}

func (b *Begin) decode(f *fields) {
	b.RemoteChannel = number[uint16](f, "remote-channel", KindUshort)
	b.NextOutgoingID = f.neededUint("next-outgoing-id")
	b.IncomingWindow = f.neededUint("incoming-window")
	b.OutgoingWindow = f.neededUint("outgoing-window")
	b.HandleMax = f.optionalUint("handle-max")
	b.OfferedCapabilities = f.symbols("offered-capabilities")
	b.DesiredCapabilities = f.symbols("desired-capabilities")
	b.Properties = f.dictionary("properties")
}

// End ends a session.
type End struct {
	Error *Error
}

// Code implements [Performative].
func (*End) Code() Code { return CodeEnd }

// Append implements [Performative].
func (e *End) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeEnd)
	w.add(e.Error.append(w.b))
	return w.end()
}

func (e *End) decode(f *fields) {
	e.Error = f.error("error")
}

// Close closes a connection.
type Close struct {
	Error *Error
}

// Code implements [Performative].
func (*Close) Code() Code { return CodeClose }

// Append implements [Performative].
func (c *Close) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeClose)
	w.add(c.Error.append(w.b))
	return w.end()
}

func (c *Close) decode(f *fields) {
	c.Error = f.error("error")
}
