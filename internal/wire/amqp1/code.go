package amqp1

import "strings"

// Code is the numeric descriptor of a type that the standard defines.
type Code uint8

// The codes.
const (
	CodeOpen        Code = 0x10
	CodeBegin       Code = 0x11
	CodeAttach      Code = 0x12
	CodeFlow        Code = 0x13
	CodeTransfer    Code = 0x14
	CodeDisposition Code = 0x15
	CodeDetach      Code = 0x16
	CodeEnd         Code = 0x17
	CodeClose       Code = 0x18
	CodeError       Code = 0x1d

	CodeReceived Code = 0x23
	CodeAccepted Code = 0x24
	CodeRejected Code = 0x25
	CodeReleased Code = 0x26
	CodeModified Code = 0x27

	CodeSource        Code = 0x28
	CodeTarget        Code = 0x29
	CodeDeleteOnClose Code = 0x2b

	CodeCoordinator        Code = 0x30
	CodeDeclare            Code = 0x31
	CodeDischarge          Code = 0x32
	CodeDeclared           Code = 0x33
	CodeTransactionalState Code = 0x34

	CodeSASLMechanisms Code = 0x40
	CodeSASLInit       Code = 0x41
	CodeSASLChallenge  Code = 0x42
	CodeSASLResponse   Code = 0x43
	CodeSASLOutcome    Code = 0x44

	CodeHeader                Code = 0x70
	CodeDeliveryAnnotations   Code = 0x71
	CodeMessageAnnotations    Code = 0x72
	CodeProperties            Code = 0x73
	CodeApplicationProperties Code = 0x74
	CodeData                  Code = 0x75
	CodeSequence              Code = 0x76
	CodeValue                 Code = 0x77
	CodeFooter                Code = 0x78

	// CodeUnknown stands for any other descriptor, and for a value that has none.
	CodeUnknown Code = 0xff
)

var symbols = [256]Symbol{
	CodeOpen: "amqp:open:list", CodeBegin: "amqp:begin:list", CodeAttach: "amqp:attach:list", CodeFlow: "amqp:flow:list",
	CodeTransfer: "amqp:transfer:list", CodeDisposition: "amqp:disposition:list", CodeDetach: "amqp:detach:list",
	CodeEnd: "amqp:end:list", CodeClose: "amqp:close:list", CodeError: "amqp:error:list",
	CodeReceived: "amqp:received:list", CodeAccepted: "amqp:accepted:list", CodeRejected: "amqp:rejected:list",
	CodeReleased: "amqp:released:list", CodeModified: "amqp:modified:list",
	CodeSource: "amqp:source:list", CodeTarget: "amqp:target:list", CodeDeleteOnClose: "amqp:delete-on-close:list",
	CodeCoordinator: "amqp:coordinator:list", CodeDeclare: "amqp:declare:list", CodeDischarge: "amqp:discharge:list",
	CodeDeclared: "amqp:declared:list", CodeTransactionalState: "amqp:transactional-state:list",
	CodeSASLMechanisms: "amqp:sasl-mechanisms:list", CodeSASLInit: "amqp:sasl-init:list", CodeSASLChallenge: "amqp:sasl-challenge:list",
	CodeSASLResponse: "amqp:sasl-response:list", CodeSASLOutcome: "amqp:sasl-outcome:list",
	CodeHeader: "amqp:header:list", CodeDeliveryAnnotations: "amqp:delivery-annotations:map",
	CodeMessageAnnotations: "amqp:message-annotations:map", CodeProperties: "amqp:properties:list",
	CodeApplicationProperties: "amqp:application-properties:map", CodeData: "amqp:data:binary", CodeSequence: "amqp:amqp-sequence:list",
	CodeValue: "amqp:amqp-value:*", CodeFooter: "amqp:footer:map",
}

// Symbol returns the symbolic descriptor, such as amqp:accepted:list.
func (c Code) Symbol() Symbol { return symbols[c] }

// String returns the name of the type, such as accepted.
func (c Code) String() string {
	if symbols[c] == "" {
		return "unknown"
	}
	return strings.Split(string(symbols[c]), ":")[1]
}

// Code returns the code of a described value, whichever form its descriptor has, and the value that it describes.
func (v Value) Code() (Code, Value) {
	if len(v) > 3 && v[0] == typeDescribed && v[1] == typeSmallUlong && symbols[v[2]] != "" {
		return Code(v[2]), v[3:]
	}
	descriptor, value, _ := v.Described()
	if n, _ := descriptor.Uint(); descriptor.Kind() == KindUlong && n < uint64(len(symbols)) && symbols[n] != "" {
		return Code(n), value
	}
	if descriptor.Kind() == KindSymbol {
		for code, symbol := range &symbols {
			if symbol != "" && string(symbol) == string(descriptor.Data()) {
				return Code(code), value
			}
		}
	}
	return CodeUnknown, value
}
