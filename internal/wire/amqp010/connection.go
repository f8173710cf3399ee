package amqp010

// ConnectionStart offers the server's login mechanisms.
type ConnectionStart struct {
	ServerProperties Map
	Mechanisms       []string
	Locales          []string
}

// Code implements [Method].
func (*ConnectionStart) Code() Code { return CodeConnectionStart }

func (m *ConnectionStart) fields(c *coder) {
	c.mapField(&m.ServerProperties)
	c.strings(&m.Mechanisms)
	c.strings(&m.Locales)
}

// ConnectionStartOK chooses a login mechanism.
type ConnectionStartOK struct {
	ClientProperties Map
	Mechanism        string
	Response         []byte
	Locale           string
}

// Code implements [Method].
func (*ConnectionStartOK) Code() Code { return CodeConnectionStartOK }

func (m *ConnectionStartOK) fields(c *coder) {
	c.mapField(&m.ClientProperties)
	c.text(1, &m.Mechanism)
	c.bytes(4, &m.Response)
	c.text(1, &m.Locale)
}

// ConnectionSecure is a challenge during the login.
type ConnectionSecure struct {
	Challenge []byte
}

// Code implements [Method].
func (*ConnectionSecure) Code() Code { return CodeConnectionSecure }

func (m *ConnectionSecure) fields(c *coder) {
	c.bytes(4, &m.Challenge)
}

// ConnectionSecureOK answers a challenge.
type ConnectionSecureOK struct {
	Response []byte
}

// Code implements [Method].
func (*ConnectionSecureOK) Code() Code { return CodeConnectionSecureOK }

func (m *ConnectionSecureOK) fields(c *coder) {
	c.bytes(4, &m.Response)
}

// ConnectionTune proposes the limits of the connection.
type ConnectionTune struct {
	ChannelMax   uint16
	MaxFrameSize uint16
	HeartbeatMin uint16
	HeartbeatMax uint16
}

// Code implements [Method].
func (*ConnectionTune) Code() Code { return CodeConnectionTune }

func (m *ConnectionTune) fields(c *coder) {
	number(c, 2, &m.ChannelMax)
	number(c, 2, &m.MaxFrameSize)
	number(c, 2, &m.HeartbeatMin)
	number(c, 2, &m.HeartbeatMax)
}

// ConnectionTuneOK sets the limits of the connection.
type ConnectionTuneOK struct {
	ChannelMax   uint16
	MaxFrameSize uint16
	Heartbeat    uint16
}

// Code implements [Method].
func (*ConnectionTuneOK) Code() Code { return CodeConnectionTuneOK }

func (m *ConnectionTuneOK) fields(c *coder) {
	number(c, 2, &m.ChannelMax)
	number(c, 2, &m.MaxFrameSize)
	number(c, 2, &m.Heartbeat)
}

// ConnectionOpen chooses a virtual host.
type ConnectionOpen struct {
	VirtualHost  string
	Capabilities []string
	Insist       bool
}

// Code implements [Method].
func (*ConnectionOpen) Code() Code { return CodeConnectionOpen }

func (m *ConnectionOpen) fields(c *coder) {
	c.text(1, &m.VirtualHost)
	c.strings(&m.Capabilities)
	c.bit(&m.Insist)
}

// ConnectionOpenOK says that the connection is ready for sessions.
type ConnectionOpenOK struct {
	KnownHosts []string
}

// Code implements [Method].
func (*ConnectionOpenOK) Code() Code { return CodeConnectionOpenOK }

func (m *ConnectionOpenOK) fields(c *coder) {
	c.strings(&m.KnownHosts)
}

// ConnectionHeartbeat shows that the peer is alive.
type ConnectionHeartbeat struct{}

// Code implements [Method].
func (*ConnectionHeartbeat) Code() Code { return CodeConnectionHeartbeat }

func (*ConnectionHeartbeat) fields(*coder) {}

// ConnectionClose ends the connection.
type ConnectionClose struct {
	ReplyCode CloseCode
	ReplyText string
}

// Code implements [Method].
func (*ConnectionClose) Code() Code { return CodeConnectionClose }

func (m *ConnectionClose) fields(c *coder) {
	number(c, 2, &m.ReplyCode)
	c.optionalText(1, &m.ReplyText)
}

// ConnectionCloseOK confirms the end of the connection.
type ConnectionCloseOK struct{}

// Code implements [Method].
func (*ConnectionCloseOK) Code() Code { return CodeConnectionCloseOK }

func (*ConnectionCloseOK) fields(*coder) {}
