package kafkatests;

import java.lang.reflect.Field;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import javassist.util.proxy.Proxy;
import javassist.util.proxy.ProxyFactory;
import org.objenesis.ObjenesisHelper;

/**
 * Builds an instance of one of Kafka's broker classes that shows the state of a Moldau node. It answers the methods
 * that it was given. A call of any other method makes the test not applicable.
 */
final class View {
    /** Answers a call. The return type lets an answer build a view of a class that differs between Kafka versions. */
    interface Answer {
        Object get(Object[] args, Class<?> returnType) throws Exception;
    }

    /** Performs a call whose result the tests do not use. */
    interface Action {
        void run(Object[] args) throws Exception;
    }

    private static final Map<Class<?>, Class<?>> PROXY_CLASSES = new ConcurrentHashMap<>();

    private final Class<?> type;
    private final Map<String, Answer> answers = new HashMap<>();
    private final Map<String, Object> fields = new HashMap<>();
    private Callable<Object> delegate;

    View(Class<?> type) {
        this.type = type;
    }

    /** Answers all methods with this name. */
    View on(String method, Answer answer) {
        answers.put(method, answer);
        return this;
    }

    /** Answers all methods with this name, whatever their arguments are. */
    View on(String method, Callable<Object> answer) {
        return on(method, (args, returnType) -> answer.call());
    }

    /** Performs an action for all methods with this name. They return null. */
    View run(String method, Action action) {
        return on(method, (args, returnType) -> {
            action.run(args);
            return null;
        });
    }

    /** Sets a public field. */
    View field(String name, Object value) {
        fields.put(name, value);
        return this;
    }

    /** Passes all other calls to the object that the function returns at the time of the call. */
    View otherwise(Callable<Object> target) {
        delegate = target;
        return this;
    }

    Object build() throws ReflectiveOperationException {
        Proxy proxy = (Proxy) ObjenesisHelper.newInstance(PROXY_CLASSES.computeIfAbsent(type, View::proxyClass));
        proxy.setHandler((self, method, proceed, args) -> invoke(method, args));
        for (var entry : fields.entrySet()) {
            Field field = type.getField(entry.getKey());
            field.setAccessible(true);
            field.set(proxy, entry.getValue());
        }
        return proxy;
    }

    private Object invoke(Method method, Object[] args) throws Throwable {
        Answer answer = answers.get(method.getName());
        if (answer != null) {
            return answer.get(args, method.getReturnType());
        }
        if (delegate == null) {
            throw new NotApplicable("uses " + type.getSimpleName() + "." + method.getName());
        }
        try {
            return method.invoke(delegate.call(), args);
        } catch (InvocationTargetException e) {
            throw e.getCause();
        }
    }

    private static Class<?> proxyClass(Class<?> type) {
        ProxyFactory factory = new ProxyFactory();
        if (type.isInterface()) {
            factory.setInterfaces(new Class<?>[] {type});
        } else {
            factory.setSuperclass(type);
        }
        factory.setFilter(method -> !method.getName().matches("toString|hashCode|equals|finalize|clone"));
        return factory.createClass();
    }
}
