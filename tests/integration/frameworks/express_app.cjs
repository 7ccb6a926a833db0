const app = require("express")();
app.get("/admin/users", (_request, response) => response.send("payroll"));
const server = app.listen(0, "127.0.0.1", () => console.log(server.address().port));
