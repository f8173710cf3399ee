package amqp010

// TxSelect makes the session transactional.
type TxSelect struct{}

// Code implements [Method].
func (*TxSelect) Code() Code { return CodeTxSelect }

func (*TxSelect) fields(*coder) {}

// TxCommit commits the session's transaction.
type TxCommit struct{}

// Code implements [Method].
func (*TxCommit) Code() Code { return CodeTxCommit }

func (*TxCommit) fields(*coder) {}

// TxRollback abandons the session's transaction.
type TxRollback struct{}

// Code implements [Method].
func (*TxRollback) Code() Code { return CodeTxRollback }

func (*TxRollback) fields(*coder) {}
