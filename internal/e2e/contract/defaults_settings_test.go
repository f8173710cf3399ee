package contract

var settingsCases = []defaultsCase{}
