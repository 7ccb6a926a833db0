"""Services on their way to what their specs say: how far one is (`progress`), waiting until they are there (`wait`),
and when that is of no more use (`giving_up`)."""
