import { render } from 'preact';
import { Console, currentUser } from './console';
import './style.css';
import './chart.css';
import { applyTheme } from './theme';

applyTheme();
const place = document.getElementById('console');
// The empty frame of index.html stays until the user is known.
if (place) {
  void currentUser().then((first) => {
    place.replaceChildren();
    render(<Console first={first} />, place);
  });
}
