package amqp010

import "fmt"

// Code identifies a control, a command or a struct: the class in the high byte, and the number within the class in the low byte.
type Code uint16

// The classes of the controls.
const (
	ClassConnection = 1
	ClassSession    = 2
)

// The controls and commands.
const (
	CodeConnectionStart       Code = 0x0101
	CodeConnectionStartOK     Code = 0x0102
	CodeConnectionSecure      Code = 0x0103
	CodeConnectionSecureOK    Code = 0x0104
	CodeConnectionTune        Code = 0x0105
	CodeConnectionTuneOK      Code = 0x0106
	CodeConnectionOpen        Code = 0x0107
	CodeConnectionOpenOK      Code = 0x0108
	CodeConnectionHeartbeat   Code = 0x010a
	CodeConnectionClose       Code = 0x010b
	CodeConnectionCloseOK     Code = 0x010c
	CodeSessionAttach         Code = 0x0201
	CodeSessionAttached       Code = 0x0202
	CodeSessionDetach         Code = 0x0203
	CodeSessionDetached       Code = 0x0204
	CodeSessionRequestTimeout Code = 0x0205
	CodeSessionTimeout        Code = 0x0206
	CodeSessionCommandPoint   Code = 0x0207
	CodeSessionExpected       Code = 0x0208
	CodeSessionConfirmed      Code = 0x0209
	CodeSessionCompleted      Code = 0x020a
	CodeSessionKnownCompleted Code = 0x020b
	CodeSessionFlush          Code = 0x020c
	CodeSessionGap            Code = 0x020d
	CodeExecutionSync         Code = 0x0301
	CodeExecutionResult       Code = 0x0302
	CodeExecutionException    Code = 0x0303
	CodeMessageTransfer       Code = 0x0401
	CodeMessageAccept         Code = 0x0402
	CodeMessageReject         Code = 0x0403
	CodeMessageRelease        Code = 0x0404
	CodeMessageAcquire        Code = 0x0405
	CodeMessageSubscribe      Code = 0x0407
	CodeMessageCancel         Code = 0x0408
	CodeMessageSetFlowMode    Code = 0x0409
	CodeMessageFlow           Code = 0x040a
	CodeMessageFlush          Code = 0x040b
	CodeMessageStop           Code = 0x040c
	CodeTxSelect              Code = 0x0501
	CodeTxCommit              Code = 0x0502
	CodeTxRollback            Code = 0x0503
	CodeDtxSelect             Code = 0x0601
	CodeDtxStart              Code = 0x0602
	CodeDtxEnd                Code = 0x0603
	CodeDtxCommit             Code = 0x0604
	CodeDtxForget             Code = 0x0605
	CodeDtxGetTimeout         Code = 0x0606
	CodeDtxPrepare            Code = 0x0607
	CodeDtxRecover            Code = 0x0608
	CodeDtxRollback           Code = 0x0609
	CodeDtxSetTimeout         Code = 0x060a
	CodeExchangeDeclare       Code = 0x0701
	CodeExchangeDelete        Code = 0x0702
	CodeExchangeQuery         Code = 0x0703
	CodeExchangeBind          Code = 0x0704
	CodeExchangeUnbind        Code = 0x0705
	CodeExchangeBound         Code = 0x0706
	CodeQueueDeclare          Code = 0x0801
	CodeQueueDelete           Code = 0x0802
	CodeQueuePurge            Code = 0x0803
	CodeQueueQuery            Code = 0x0804
)

// Class returns the class.
func (c Code) Class() uint8 { return uint8(c >> 8) }

// Number returns the number within the class.
func (c Code) Number() uint8 { return uint8(c) }

// IsControl reports whether the code belongs to a class of controls.
func (c Code) IsControl() bool { return c.Class() == ClassConnection || c.Class() == ClassSession }

// String returns the standard's name of a control or command, such as "queue.declare".
func (c Code) String() string {
	if m, ok := methods[c]; ok {
		return m.name
	}
	return fmt.Sprintf("class %d, code %d", c.Class(), c.Number())
}

func newMethod[T any, P interface {
	*T
	Method
}]() Method {
	return P(new(T))
}

var methods = map[Code]struct {
	name string
	make func() Method
}{
	CodeConnectionStart:       {"connection.start", newMethod[ConnectionStart]},
	CodeConnectionStartOK:     {"connection.start-ok", newMethod[ConnectionStartOK]},
	CodeConnectionSecure:      {"connection.secure", newMethod[ConnectionSecure]},
	CodeConnectionSecureOK:    {"connection.secure-ok", newMethod[ConnectionSecureOK]},
	CodeConnectionTune:        {"connection.tune", newMethod[ConnectionTune]},
	CodeConnectionTuneOK:      {"connection.tune-ok", newMethod[ConnectionTuneOK]},
	CodeConnectionOpen:        {"connection.open", newMethod[ConnectionOpen]},
	CodeConnectionOpenOK:      {"connection.open-ok", newMethod[ConnectionOpenOK]},
	CodeConnectionHeartbeat:   {"connection.heartbeat", newMethod[ConnectionHeartbeat]},
	CodeConnectionClose:       {"connection.close", newMethod[ConnectionClose]},
	CodeConnectionCloseOK:     {"connection.close-ok", newMethod[ConnectionCloseOK]},
	CodeSessionAttach:         {"session.attach", newMethod[SessionAttach]},
	CodeSessionAttached:       {"session.attached", newMethod[SessionAttached]},
	CodeSessionDetach:         {"session.detach", newMethod[SessionDetach]},
	CodeSessionDetached:       {"session.detached", newMethod[SessionDetached]},
	CodeSessionRequestTimeout: {"session.request-timeout", newMethod[SessionRequestTimeout]},
	CodeSessionTimeout:        {"session.timeout", newMethod[SessionTimeout]},
	CodeSessionCommandPoint:   {"session.command-point", newMethod[SessionCommandPoint]},
	CodeSessionExpected:       {"session.expected", newMethod[SessionExpected]},
	CodeSessionConfirmed:      {"session.confirmed", newMethod[SessionConfirmed]},
	CodeSessionCompleted:      {"session.completed", newMethod[SessionCompleted]},
	CodeSessionKnownCompleted: {"session.known-completed", newMethod[SessionKnownCompleted]},
	CodeSessionFlush:          {"session.flush", newMethod[SessionFlush]},
	CodeSessionGap:            {"session.gap", newMethod[SessionGap]},
	CodeExecutionSync:         {"execution.sync", newMethod[ExecutionSync]},
	CodeExecutionResult:       {"execution.result", newMethod[ExecutionResult]},
	CodeExecutionException:    {"execution.exception", newMethod[ExecutionException]},
	CodeMessageTransfer:       {"message.transfer", newMethod[MessageTransfer]},
	CodeMessageAccept:         {"message.accept", newMethod[MessageAccept]},
	CodeMessageReject:         {"message.reject", newMethod[MessageReject]},
	CodeMessageRelease:        {"message.release", newMethod[MessageRelease]},
	CodeMessageAcquire:        {"message.acquire", newMethod[MessageAcquire]},
	CodeMessageSubscribe:      {"message.subscribe", newMethod[MessageSubscribe]},
	CodeMessageCancel:         {"message.cancel", newMethod[MessageCancel]},
	CodeMessageSetFlowMode:    {"message.set-flow-mode", newMethod[MessageSetFlowMode]},
	CodeMessageFlow:           {"message.flow", newMethod[MessageFlow]},
	CodeMessageFlush:          {"message.flush", newMethod[MessageFlush]},
	CodeMessageStop:           {"message.stop", newMethod[MessageStop]},
	CodeTxSelect:              {"tx.select", newMethod[TxSelect]},
	CodeTxCommit:              {"tx.commit", newMethod[TxCommit]},
	CodeTxRollback:            {"tx.rollback", newMethod[TxRollback]},
	CodeDtxSelect:             {"dtx.select", newMethod[DtxSelect]},
	CodeDtxStart:              {"dtx.start", newMethod[DtxStart]},
	CodeDtxEnd:                {"dtx.end", newMethod[DtxEnd]},
	CodeDtxCommit:             {"dtx.commit", newMethod[DtxCommit]},
	CodeDtxForget:             {"dtx.forget", newMethod[DtxForget]},
	CodeDtxGetTimeout:         {"dtx.get-timeout", newMethod[DtxGetTimeout]},
	CodeDtxPrepare:            {"dtx.prepare", newMethod[DtxPrepare]},
	CodeDtxRecover:            {"dtx.recover", newMethod[DtxRecover]},
	CodeDtxRollback:           {"dtx.rollback", newMethod[DtxRollback]},
	CodeDtxSetTimeout:         {"dtx.set-timeout", newMethod[DtxSetTimeout]},
	CodeExchangeDeclare:       {"exchange.declare", newMethod[ExchangeDeclare]},
	CodeExchangeDelete:        {"exchange.delete", newMethod[ExchangeDelete]},
	CodeExchangeQuery:         {"exchange.query", newMethod[ExchangeQuery]},
	CodeExchangeBind:          {"exchange.bind", newMethod[ExchangeBind]},
	CodeExchangeUnbind:        {"exchange.unbind", newMethod[ExchangeUnbind]},
	CodeExchangeBound:         {"exchange.bound", newMethod[ExchangeBound]},
	CodeQueueDeclare:          {"queue.declare", newMethod[QueueDeclare]},
	CodeQueueDelete:           {"queue.delete", newMethod[QueueDelete]},
	CodeQueuePurge:            {"queue.purge", newMethod[QueuePurge]},
	CodeQueueQuery:            {"queue.query", newMethod[QueueQuery]},
}

var structs = map[Code]func() Struct{
	0x0404: func() Struct { return new(Acquired) },
	0x0601: func() Struct { return new(XAResult) },
	0x0604: func() Struct { return new(Xid) },
	0x0602: func() Struct { return new(GetTimeoutResult) },
	0x0603: func() Struct { return new(RecoverResult) },
	0x0701: func() Struct { return new(ExchangeQueryResult) },
	0x0702: func() Struct { return new(ExchangeBoundResult) },
	0x0801: func() Struct { return new(QueueQueryResult) },
}
