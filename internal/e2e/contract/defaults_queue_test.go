package contract

var queueCases = []defaultsCase{}
