package amqp010

// ExecutionSync is complete when all earlier commands are.
type ExecutionSync struct{}

// Code implements [Method].
func (*ExecutionSync) Code() Code { return CodeExecutionSync }

func (*ExecutionSync) fields(*coder) {}

// ExecutionResult carries the result of a command.
type ExecutionResult struct {
	CommandID uint32
	Value     Struct
}

// Code implements [Method].
func (*ExecutionResult) Code() Code { return CodeExecutionResult }

func (m *ExecutionResult) fields(c *coder) {
	number(c, 4, &m.CommandID)
	c.result(&m.Value)
}

// ExecutionException reports a failed command, and ends the session.
type ExecutionException struct {
	ErrorCode   ErrorCode
	CommandID   uint32
	ClassCode   uint8
	CommandCode uint8
	FieldIndex  uint8
	Description string
	ErrorInfo   Map
}

// Code implements [Method].
func (*ExecutionException) Code() Code { return CodeExecutionException }

func (m *ExecutionException) fields(c *coder) {
	number(c, 2, &m.ErrorCode)
	number(c, 4, &m.CommandID)
	number(c, 1, &m.ClassCode)
	number(c, 1, &m.CommandCode)
	nonZero(c, 1, &m.FieldIndex)
	c.optionalText(2, &m.Description)
	c.mapField(&m.ErrorInfo)
}
