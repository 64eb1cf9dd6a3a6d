module sessionstore

go 1.19
