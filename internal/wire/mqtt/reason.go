package mqtt

import "fmt"

// ReasonCode is a reason code of MQTT 5.0. Codes from 0x80 on are failures.
type ReasonCode uint8

// The reason codes.
const (
	Success                 ReasonCode = 0x00
	GrantedQoS1             ReasonCode = 0x01
	GrantedQoS2             ReasonCode = 0x02
	DisconnectWithWill      ReasonCode = 0x04
	NoMatchingSubscribers   ReasonCode = 0x10
	NoSubscriptionExisted   ReasonCode = 0x11
	UnspecifiedError        ReasonCode = 0x80
	MalformedPacket         ReasonCode = 0x81
	ProtocolError           ReasonCode = 0x82
	ImplementationError     ReasonCode = 0x83
	UnsupportedVersion      ReasonCode = 0x84
	ClientIDNotValid        ReasonCode = 0x85
	BadUserNameOrPassword   ReasonCode = 0x86
	NotAuthorized           ReasonCode = 0x87
	ServerUnavailable       ReasonCode = 0x88
	ServerBusy              ReasonCode = 0x89
	ServerShuttingDown      ReasonCode = 0x8b
	BadAuthenticationMethod ReasonCode = 0x8c
	KeepAliveTimeout        ReasonCode = 0x8d
	SessionTakenOver        ReasonCode = 0x8e
	TopicFilterInvalid      ReasonCode = 0x8f
	TopicNameInvalid        ReasonCode = 0x90
	PacketIDNotFound        ReasonCode = 0x92
	ReceiveMaximumExceeded  ReasonCode = 0x93
	TopicAliasInvalid       ReasonCode = 0x94
	PacketTooLarge          ReasonCode = 0x95
	QuotaExceeded           ReasonCode = 0x97
	AdministrativeAction    ReasonCode = 0x98
	MaximumConnectTime      ReasonCode = 0xa0
)

// What 3.x says instead: the return codes of CONNACK, and the one code that SUBACK has for a refusal.
const (
	v3Accepted byte = iota
	v3BadVersion
	v3BadClientID
	v3Unavailable
	v3BadLogin
	v3NotAuthorized

	v3Refused = 0x80
)

var reasonNames = map[ReasonCode]string{
	Success: "success", GrantedQoS1: "granted QoS 1", GrantedQoS2: "granted QoS 2", DisconnectWithWill: "disconnect with will",
	NoMatchingSubscribers: "no matching subscribers", NoSubscriptionExisted: "no subscription existed",
	UnspecifiedError: "unspecified error", MalformedPacket: "malformed packet", ProtocolError: "protocol error",
	ImplementationError: "implementation specific error", UnsupportedVersion: "unsupported protocol version",
	ClientIDNotValid: "client identifier not valid", BadUserNameOrPassword: "bad user name or password", NotAuthorized: "not authorized",
	ServerUnavailable: "server unavailable", ServerBusy: "server busy", ServerShuttingDown: "server shutting down",
	BadAuthenticationMethod: "bad authentication method", KeepAliveTimeout: "keep alive timeout", SessionTakenOver: "session taken over",
	TopicFilterInvalid: "topic filter invalid", TopicNameInvalid: "topic name invalid", PacketIDNotFound: "packet identifier not found",
	ReceiveMaximumExceeded: "receive maximum exceeded", TopicAliasInvalid: "topic alias invalid", PacketTooLarge: "packet too large",
	QuotaExceeded: "quota exceeded", AdministrativeAction: "administrative action", MaximumConnectTime: "maximum connect time",
}

// String returns the code's name in the standard.
func (c ReasonCode) String() string {
	if name, ok := reasonNames[c]; ok {
		return name
	}
	return fmt.Sprintf("reason code %#x", uint8(c))
}

// Failed reports whether the code tells of a failure.
func (c ReasonCode) Failed() bool { return c >= 0x80 }

// returnCode is what CONNACK of 3.x says in place of a reason code.
func (c ReasonCode) returnCode() byte {
	switch c {
	case Success:
		return v3Accepted
	case UnsupportedVersion:
		return v3BadVersion
	case ClientIDNotValid:
		return v3BadClientID
	case BadUserNameOrPassword:
		return v3BadLogin
	case NotAuthorized, QuotaExceeded:
		return v3NotAuthorized
	}
	return v3Unavailable
}

// reasonOf is the reason code that a return code of 3.x stands for.
func reasonOf(returnCode byte) ReasonCode {
	switch returnCode {
	case v3Accepted:
		return Success
	case v3BadVersion:
		return UnsupportedVersion
	case v3BadClientID:
		return ClientIDNotValid
	case v3BadLogin:
		return BadUserNameOrPassword
	case v3NotAuthorized:
		return NotAuthorized
	}
	return ServerUnavailable
}

// Error is a fault for which a connection ends. Its code is what a peer of MQTT 5.0 is told.
type Error struct {
	Code ReasonCode
	Text string
}

// Errorf makes an Error.
func Errorf(code ReasonCode, format string, args ...any) *Error {
	return &Error{Code: code, Text: fmt.Sprintf(format, args...)}
}

// Error implements error.
func (e *Error) Error() string { return e.Code.String() + ": " + e.Text }
