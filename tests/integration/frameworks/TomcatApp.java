import jakarta.servlet.http.*;
import org.apache.catalina.startup.Tomcat;

public class TomcatApp extends HttpServlet {
    protected void doGet(HttpServletRequest request, HttpServletResponse response) throws java.io.IOException {
        response.getWriter().print("payroll");
    }

    public static void main(String[] arguments) throws Exception {
        var tomcat = new Tomcat();
        tomcat.setPort(0);
        tomcat.getConnector().setProperty("address", "127.0.0.1");
        Tomcat.addServlet(tomcat.addContext("", null), "admin", new TomcatApp()).addMapping("/admin/*");
        tomcat.start();
        System.out.println(tomcat.getConnector().getLocalPort());
        Thread.currentThread().join();
    }
}
