package amqp

// With these additions to the transfer extension, the link of a federated queue asks only for messages that a consumer wants.
// The broker must have [BridgeProperty]. docs/spec/transfer.md describes them.
const (
	// DemandArgument is an argument of basic.consume that lists selectors. The consumer gets the messages that match any of them.
	DemandArgument = "x-transfer-demand"
	// StrictDemandArgument is an argument of basic.consume. If it is true, a queue that cannot apply the selectors refuses the consumer.
	StrictDemandArgument = "x-transfer-demand-strict"
)
