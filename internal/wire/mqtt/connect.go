package mqtt

import "encoding/binary"

// Connect is a CONNECT. All slices are borrowed.
type Connect struct {
	Version    Version
	Bridge     bool // Mosquitto sets this bit in the protocol level for a bridge, which must not get its own messages back
	Clean      bool // clean session, in 5.0 clean start
	KeepAlive  uint16
	Properties Properties
	ClientID   []byte
	Will       *Will // nil if there is none

	HasUser, HasPassword bool
	User, Password       []byte
}

// Will is the message that the server publishes when a client's connection is lost.
type Will struct {
	QoS        uint8
	Retain     bool
	Properties Properties
	Topic      []byte
	Payload    []byte
}

// The bits of the connect flags.
const (
	flagReserved = 1 << iota
	flagClean
	flagWill
	_
	_
	flagWillRetain
	flagPassword
	flagUser

	willQoS   = 3 // from this bit on
	bridgeBit = 0x80
)

const (
	oldName = "MQIsdp"
	newName = "MQTT"
)

// UnsupportedLevel is the error of a CONNECT with a protocol level that this package does not know. Modern means that the client
// understands an MQTT 5.0 CONNACK.
type UnsupportedLevel struct {
	Level  uint8
	Modern bool
}

// Error implements error.
func (e *UnsupportedLevel) Error() string {
	return Errorf(UnsupportedVersion, "protocol level %d", e.Level).Error()
}

// ErrNotMQTT is the error of a CONNECT with another protocol's name.
var ErrNotMQTT = Errorf(ProtocolError, "the protocol name in CONNECT is not MQTT")

// ParseConnect reads a CONNECT. Besides *Error it returns *UnsupportedLevel. After an error, the version is set if it could be read.
func ParseConnect(p Packet) (c Connect, err error) {
	r := reader{rest: p.Body, of: CONNECT}
	name, level := r.binary("the protocol name"), r.uint8("the protocol level")
	if r.err != nil {
		return c, r.err
	}
	if string(name) != oldName && string(name) != newName {
		return c, ErrNotMQTT
	}
	c.Version, c.Bridge = Version(level&^bridgeBit), level&bridgeBit != 0
	old := string(name) == oldName
	if old != (c.Version == V31) || c.Version < V31 || c.Version > V5 || c.Bridge && c.Version == V5 {
		return Connect{}, &UnsupportedLevel{Level: level, Modern: !old && level > byte(V5) && !c.Bridge}
	}
	flags := r.uint8("the connect flags")
	r.checkConnectFlags(flags, c.Version)
	c.Clean = flags&flagClean != 0
	c.KeepAlive = r.uint16("keep alive")
	if c.Version == V5 {
		c.Properties = r.properties(CONNECT)
	}
	c.ClientID = r.name("the client identifier")
	if flags&flagWill != 0 {
		c.Will = &Will{QoS: flags >> willQoS & 3, Retain: flags&flagWillRetain != 0}
		if c.Version == V5 {
			c.Will.Properties = r.properties(willProperties)
		}
		c.Will.Topic, c.Will.Payload = r.name("the will's topic"), r.binary("the will's payload")
	}
	if c.HasUser = flags&flagUser != 0; c.HasUser {
		c.User = r.text("the user name")
	}
	if c.HasPassword = flags&flagPassword != 0; c.HasPassword {
		c.Password = r.binary("the password")
	}
	return c, r.end()
}

func (r *reader) checkConnectFlags(flags uint8, v Version) {
	switch {
	case flags&flagReserved != 0 && v != V31:
		r.fail(MalformedPacket, "the reserved connect flag is set")
	case flags&flagWill == 0 && flags&(flagWillRetain|3<<willQoS) != 0:
		r.fail(MalformedPacket, "will QoS or retain is set without a will")
	case flags>>willQoS&3 == 3:
		r.fail(MalformedPacket, "invalid will QoS 3")
	case flags&flagPassword != 0 && flags&flagUser == 0 && v != V5:
		r.fail(MalformedPacket, "a password requires a user name")
	}
}

// AppendConnect appends a CONNECT.
func AppendConnect(dst []byte, c *Connect) []byte {
	start := len(dst)
	dst = begin(dst, CONNECT, 0)
	name, level := newName, byte(c.Version)
	if c.Version == V31 {
		name = oldName
	}
	if c.Bridge {
		level |= bridgeBit
	}
	dst = append(appendBinary(dst, name), level)
	flags := byte(0)
	set := func(bit byte, is bool) {
		if is {
			flags |= bit
		}
	}
	set(flagClean, c.Clean)
	set(flagUser, c.HasUser)
	set(flagPassword, c.HasPassword)
	if c.Will != nil {
		set(flagWill|c.Will.QoS<<willQoS, true)
		set(flagWillRetain, c.Will.Retain)
	}
	dst = binary.BigEndian.AppendUint16(append(dst, flags), c.KeepAlive)
	if c.Version == V5 {
		dst = c.Properties.appendTo(dst)
	}
	dst = appendBinary(dst, c.ClientID)
	if c.Will != nil {
		if c.Version == V5 {
			dst = c.Will.Properties.appendTo(dst)
		}
		dst = appendBinary(appendBinary(dst, c.Will.Topic), c.Will.Payload)
	}
	if c.HasUser {
		dst = appendBinary(dst, c.User)
	}
	if c.HasPassword {
		dst = appendBinary(dst, c.Password)
	}
	return end(dst, start)
}

// Connack is a CONNACK.
type Connack struct {
	SessionPresent bool
	Code           ReasonCode
	Properties     Properties
}

// ParseConnack reads a CONNACK. The return codes of 3.x become reason codes.
func ParseConnack(p Packet, v Version) (c Connack, err error) {
	r := reader{rest: p.Body, of: CONNACK}
	flags, code := r.uint8("the flags"), r.uint8("the reason code")
	if flags > 1 {
		r.fail(MalformedPacket, "invalid flags %#x", flags)
	}
	c.SessionPresent, c.Code = flags == 1 && v != V31, ReasonCode(code)
	if v != V5 {
		c.Code = reasonOf(code)
	} else if r.err == nil {
		c.Properties = r.properties(CONNACK)
	}
	return c, r.end()
}

// AppendConnack appends a CONNACK. MQTT 3.1 has no session present flag.
func AppendConnack(dst []byte, v Version, c *Connack) []byte {
	start := len(dst)
	dst = begin(dst, CONNACK, 0)
	present := byte(0)
	if c.SessionPresent && v != V31 {
		present = 1
	}
	if v != V5 {
		return end(append(dst, present, c.Code.returnCode()), start)
	}
	return end(c.Properties.appendTo(append(dst, present, byte(c.Code))), start)
}
