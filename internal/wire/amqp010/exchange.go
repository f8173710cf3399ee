package amqp010

// ExchangeDeclare creates an exchange, or checks that it exists.
type ExchangeDeclare struct {
	Exchange          string
	Type              string
	AlternateExchange string
	Passive           bool
	Durable           bool
	AutoDelete        bool
	Arguments         Map
}

// Code implements [Method].
func (*ExchangeDeclare) Code() Code { return CodeExchangeDeclare }

func (m *ExchangeDeclare) fields(c *coder) {
	c.text(1, &m.Exchange)
	c.text(1, &m.Type)
	c.optionalText(1, &m.AlternateExchange)
	c.bit(&m.Passive)
	c.bit(&m.Durable)
	c.bit(&m.AutoDelete)
	c.mapField(&m.Arguments)
}

// ExchangeDelete deletes an exchange.
type ExchangeDelete struct {
	Exchange string
	IfUnused bool
}

// Code implements [Method].
func (*ExchangeDelete) Code() Code { return CodeExchangeDelete }

func (m *ExchangeDelete) fields(c *coder) {
	c.text(1, &m.Exchange)
	c.bit(&m.IfUnused)
}

// ExchangeQuery asks about an exchange. Its result is [ExchangeQueryResult].
type ExchangeQuery struct {
	Name string
}

// Code implements [Method].
func (*ExchangeQuery) Code() Code { return CodeExchangeQuery }

func (m *ExchangeQuery) fields(c *coder) {
	c.optionalText(1, &m.Name)
}

// ExchangeQueryResult describes an exchange.
type ExchangeQueryResult struct {
	Type      string
	Durable   bool
	NotFound  bool
	Arguments Map
}

func (*ExchangeQueryResult) structCode() Code { return 0x0701 }

func (m *ExchangeQueryResult) fields(c *coder) {
	c.optionalText(1, &m.Type)
	c.bit(&m.Durable)
	c.bit(&m.NotFound)
	c.mapField(&m.Arguments)
}

// ExchangeBind binds a queue to an exchange.
type ExchangeBind struct {
	Queue      string
	Exchange   string
	BindingKey string
	Arguments  Map
}

// Code implements [Method].
func (*ExchangeBind) Code() Code { return CodeExchangeBind }

func (m *ExchangeBind) fields(c *coder) {
	c.text(1, &m.Queue)
	c.text(1, &m.Exchange)
	c.text(1, &m.BindingKey)
	c.mapField(&m.Arguments)
}

// ExchangeUnbind removes a binding.
type ExchangeUnbind struct {
	Queue      string
	Exchange   string
	BindingKey string
}

// Code implements [Method].
func (*ExchangeUnbind) Code() Code { return CodeExchangeUnbind }

func (m *ExchangeUnbind) fields(c *coder) {
	c.text(1, &m.Queue)
	c.text(1, &m.Exchange)
	c.text(1, &m.BindingKey)
}

// ExchangeBound asks whether a binding exists. Its result is [ExchangeBoundResult].
type ExchangeBound struct {
	Exchange   string
	Queue      string
	BindingKey string
	Arguments  Map
}

// Code implements [Method].
func (*ExchangeBound) Code() Code { return CodeExchangeBound }

func (m *ExchangeBound) fields(c *coder) {
	c.optionalText(1, &m.Exchange)
	c.text(1, &m.Queue)
	c.optionalText(1, &m.BindingKey)
	c.mapField(&m.Arguments)
}

// ExchangeBoundResult says which parts of a query found no match.
type ExchangeBoundResult struct {
	ExchangeNotFound bool
	QueueNotFound    bool
	QueueNotMatched  bool
	KeyNotMatched    bool
	ArgsNotMatched   bool
}

func (*ExchangeBoundResult) structCode() Code { return 0x0702 }

func (m *ExchangeBoundResult) fields(c *coder) {
	c.bit(&m.ExchangeNotFound)
	c.bit(&m.QueueNotFound)
	c.bit(&m.QueueNotMatched)
	c.bit(&m.KeyNotMatched)
	c.bit(&m.ArgsNotMatched)
}
