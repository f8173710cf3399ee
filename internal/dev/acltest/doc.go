// Package acltest generates Mosquitto ACL files with clients and topics to try them on, and models Mosquitto's decisions. Only tests
// import it. The same seed gives the same case.
//
//	c := acltest.New(seed)
//	allowed := c.MayWrite(c.Clients[0], c.Topics[0])
package acltest
