package amqp010

import wire "github.com/millrace-mq/millrace/internal/wire/amqp010"

// command executes a command. It ends the session if the command fails.
func (s *session) command(a *wire.Assembly) error {
	sync, err := s.decodeAndExecute(a)
	if err == nil && s.conn.Overtook() {
		return s.executedEarly(sync)
	}
	if err == nil {
		s.executed(sync)
		return nil
	}
	e := s.exception(err)
	if e == nil {
		return err
	}
	e.ClassCode, e.CommandCode = a.Code().Class(), a.Code().Number()
	return s.raise(e)
}

func (s *session) decodeAndExecute(a *wire.Assembly) (sync bool, err error) {
	c := s.conn
	switch {
	case a.TooLarge:
		return false, wire.Errorf(wire.ResourceLimitExceeded,
			"%v is too large: a body may have %d bytes, and a header or a command %d", a.Code(), c.cfg.MaxMessageSize, segmentMax)
	case a.IsTransfer():
		if _, err = a.DecodeTransfer(&c.transfer); err != nil {
			return false, framingError("%v", err)
		}
		return true, s.publish(&c.transfer, a) // completion is the publisher's confirm, so it is always reported
	}
	m, sync, err := a.Decode()
	if err != nil {
		return false, framingError("%v", err)
	}
	switch m := m.(type) { // these are staged
	case *wire.ExecutionSync:
		c.ExpectsReply = true
		return true, nil
	case *wire.MessageAccept:
		return sync, s.accept(m.Transfers)
	case *wire.MessageRelease:
		s.releaseMessages(m)
		return sync, nil
	case *wire.MessageReject:
		s.reject(m.Transfers)
		return sync, nil
	}
	if err := c.flush(); err != nil { // all others see the effects of earlier commands
		return false, err
	}
	result, err := s.execute(m)
	if c.ExpectsReply = c.ExpectsReply || sync; err == nil && result != nil {
		s.sendCommand(&wire.ExecutionResult{CommandID: s.completion.next, Value: result})
		err = c.Out.AwaitDrain() // a result can be far larger than its command
	}
	return sync, err
}

// execute executes a command that is not staged, and returns its result if it has one.
func (s *session) execute(m wire.Method) (wire.Struct, error) {
	switch m := m.(type) {
	case *wire.MessageSubscribe:
		return nil, s.subscribe(m)
	case *wire.MessageCancel:
		return nil, s.withSubscription(m.Destination, (*subscription).cancel)
	case *wire.MessageSetFlowMode:
		return nil, s.withSubscription(m.Destination, func(u *subscription) error { return u.setMode(m.FlowMode) })
	case *wire.MessageFlow:
		return nil, s.withSubscription(m.Destination, func(u *subscription) error { return u.grant(m.Unit, m.Value) })
	case *wire.MessageFlush:
		return nil, s.withSubscription(m.Destination, (*subscription).flush)
	case *wire.MessageStop:
		return nil, s.withSubscription(m.Destination, (*subscription).stop)
	case *wire.MessageAcquire:
		return s.acquire(m.Transfers)
	case *wire.TxSelect:
		return nil, s.txSelect()
	case *wire.TxCommit:
		return nil, s.txCommit()
	case *wire.TxRollback:
		return nil, s.txRollback()
	case *wire.ExecutionException:
		return nil, wire.Errorf(m.ErrorCode, "the client has reported an error: %s", m.Description)
	case *wire.Unknown:
	default:
		switch m.Code().Class() {
		case wire.CodeExchangeDeclare.Class(), wire.CodeQueueDeclare.Class():
			return s.executeOnEntity(m)
		case wire.CodeDtxSelect.Class():
			return s.dtx(m)
		}
	}
	return nil, wire.Errorf(wire.NotImplemented, "%v is not implemented", m.Code())
}

// executeOnEntity executes a command of the exchange or queue class.
func (s *session) executeOnEntity(m wire.Method) (wire.Struct, error) {
	result, err := s.entities.Execute(m)
	if deleted, ok := m.(*wire.QueueDelete); ok {
		s.expectEnd(deleted.Queue)
	}
	return result, err
}
