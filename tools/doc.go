// Package tools implements the commands that work on a data folder or move messages. Each command has its own file, and
// LogCommand groups those of 'millrace log'. Package command describes how to write one.
//
// Commands that inspect the log change nothing and take no lock. They work beside a running broker, with or without an
// index. They read records together with the topology as of each record (past.go). For the current contents of queues in
// a long log they try the index first, asking a running broker for a copy (queue_now.go).
//
// Maintenance commands ask the running broker through package control. Those that need a stopped broker call the server
// code that cmd/millrace passes in as [Offline].
//
// Commands that move messages read from a source (a log, an archive or a queue of a running broker) and write to an
// archive or a broker. Packages archive and republish do the work.
package tools
