package amqp010

import (
	"errors"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rules/xa"
)

var (
	xaStatuses = [...]wire.XAStatus{
		xa.OK: wire.XAOK, xa.RolledBack: wire.XARolledBack, xa.Expired: wire.XATimedOut,
		xa.HeuristicCommit: wire.XAHeuristicCommit, xa.HeuristicRollback: wire.XAHeuristicRollback,
	}
	// xaCodes are those of Qpid's broker, which differ from the specification for xa.Invalid.
	xaCodes = [...]wire.ErrorCode{
		xa.Invalid: wire.CommandInvalid, xa.Duplicate: wire.NotAllowed, xa.WrongState: wire.IllegalState, xa.NotFound: wire.NotFound,
		xa.TimeoutTooLong: wire.InvalidArgument,
	}
)

// dtx executes a command of the class dtx. A command that writes to the log returns after the sync, which justifies its result.
func (s *session) dtx(m wire.Method) (result wire.Struct, err error) {
	err = s.conn.retryIfFull(func() (err error) {
		result, err = s.tryDtx(m)
		return err
	})
	if mistake, ok := errors.AsType[*xa.Error](err); ok {
		return nil, wire.Errorf(xaCodes[mistake.Mistake], "%v: %s", m.Code(), mistake.Text)
	}
	return result, err
}

func (s *session) tryDtx(m wire.Method) (wire.Struct, error) {
	switch m := m.(type) {
	case *wire.DtxSelect:
		s.XA.Select()
		return nil, nil
	case *wire.DtxStart:
		if s.tx != nil {
			return nil, xa.ErrLocal
		}
		return xaResult(s.XA.Start(branchID(m.Xid), m.Join, m.Resume))
	case *wire.DtxEnd:
		return xaResult(s.XA.End(branchID(m.Xid), m.Fail, m.Suspend))
	case *wire.DtxPrepare:
		return xaResult(s.XA.Prepare(branchID(m.Xid)))
	case *wire.DtxCommit:
		return xaResult(s.XA.Commit(branchID(m.Xid), m.OnePhase))
	case *wire.DtxRollback:
		return xaResult(s.XA.Rollback(branchID(m.Xid)))
	case *wire.DtxForget:
		return nil, s.XA.Forget(branchID(m.Xid))
	case *wire.DtxSetTimeout:
		return nil, s.XA.SetTimeout(branchID(m.Xid), m.Timeout)
	case *wire.DtxGetTimeout:
		seconds, err := s.XA.Timeout(branchID(m.Xid))
		return &wire.GetTimeoutResult{Timeout: seconds}, err
	case *wire.DtxRecover:
		ids, err := s.XA.InDoubt()
		xids := make([]wire.Xid, len(ids))
		for i, id := range ids {
			xids[i].Format, xids[i].GlobalID, xids[i].BranchID = id.XID()
		}
		return &wire.RecoverResult{InDoubt: xids}, err
	}
	return nil, wire.Errorf(wire.NotImplemented, "%v is not implemented", m.Code())
}

func branchID(xid wire.Xid) broker.BranchID {
	return broker.XID(xid.Format, xid.GlobalID, xid.BranchID)
}

func xaResult(status xa.Status, err error) (wire.Struct, error) {
	return &wire.XAResult{Status: xaStatuses[status]}, err
}
