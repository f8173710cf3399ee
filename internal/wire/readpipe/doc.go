// Package readpipe gives a connection read deadlines that leave it open. Those of a WebSocket close it, but front ends and commands keep
// reading after a deadline has passed.
//
//	c := readpipe.New(websocket.NetConn(ctx, socket, websocket.MessageBinary), 4<<10)
//	defer c.Wait()
//	defer c.Close()
//
// One goroutine reads the connection, until that ends or is closed.
package readpipe
