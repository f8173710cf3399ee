package contract

var importCases = []defaultsCase{}
