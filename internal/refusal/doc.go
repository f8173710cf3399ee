// Package refusal defines the error that the broker returns when it refuses a request. An [Error] has a
// protocol-independent cause and a text for people. Each front end maps the cause to its own protocol, for example to a
// reply code.
//
//	return refusal.Errorf(refusal.NotFound, "no queue '%s' in vhost '%s'", name, vhost)
//
// A client of another broker gets only the text. [NamesLimit] and the functions beside it recognize those texts.
package refusal
