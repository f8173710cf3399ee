// Package model predicts what clients and operators see of a broker. It restates the documentation in the simplest form that works:
// a queue is a slice, and routing is a search.
//
// It shares no code with the broker, does no I/O, reads no clock and starts no goroutines. The caller changes the model as a client
// changes the broker, and then calls [Broker.Settle] for the work that a broker does by itself:
//
//	b := model.New()
//	h := b.Hosts["/"]
//	h.DeclareQueue(model.Declaration{Name: "orders", Durable: true})
//	h.Publish(model.Message{Key: "orders", Body: "tea", Persistent: true})
//	effects := b.Settle()
//
// Some changes have more than one correct result: two queues may dead-letter to a third in either order. The model does not guess. It
// sets [Effects.Unspecified], and the caller goes back to a [Broker.Clone] and tries something else.
package model
