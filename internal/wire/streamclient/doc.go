// Package streamclient opens connections of the stream protocol for our own tools. It starts no goroutines, and asks for no heartbeats.
//
//	c := streamclient.New(socket, 256<<10, time.Minute)
//	err := c.LogIn("millrace bench", user, password, vhost)
//	response, err := c.Call(streamwire.QueryOffset, "billing", "events")
package streamclient
