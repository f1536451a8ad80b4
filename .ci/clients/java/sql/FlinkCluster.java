import java.util.List;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.table.gateway.SqlGateway;
import org.apache.flink.table.gateway.service.context.DefaultContext;
import org.apache.flink.table.gateway.service.session.SessionManager;

/** Runs a Flink session cluster and its SQL Gateway in one JVM. Each argument is a setting of both, as NAME=VALUE. */
public final class FlinkCluster {
    private static final int SLOTS = 100;

    private FlinkCluster() {}

    public static void main(String[] arguments) throws Exception {
        Configuration settings = new Configuration();
        for (String argument : arguments) {
            String[] parts = argument.split("=", 2);
            settings.setString(parts[0], parts[1]);
        }
        MiniClusterConfiguration.Builder builder = new MiniClusterConfiguration.Builder();
        builder.setConfiguration(new Configuration(settings)).setNumSlotsPerTaskManager(SLOTS);
        new MiniCluster(builder.build()).start();
        new SqlGateway(settings, SessionManager.create(new DefaultContext(settings, List.of()))).start();
        System.out.println("Flink is ready");
        Thread.currentThread().join();
    }
}
